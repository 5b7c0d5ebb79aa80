package server

import (
	"bytes"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func wantError(t *testing.T, from Sources, parts ...string) {
	t.Helper()
	_, err := Resolve(from)
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want %q", err, part)
		}
	}
}

func TestBothFormatsGiveTheSameSettings(t *testing.T) {
	for _, c := range []struct{ conf, erlang, want string }{
		{"default_queue_type = quorum", "{rabbit, [{default_queue_type, rabbit_quorum_queue}]}", "default-queue-type=quorum"},
		{"vhost_max = 3\ncluster_queue_limit = infinity", "{rabbit, [{vhost_max, 3}, {cluster_queue_limit, infinity}]}", "max-vhosts=3 max-queues=0"},
		{"max_connections = 2\nmax_channels_per_connection = 20\nchannel_tx_message_max = 3",
			"{rabbit, [{connection_max, 2}, {channel_max, 20}, {channel_tx_message_max, 3}]}", "max-connections=2 channel-max=20 max-tx-messages=3"},
		{"mqtt.max_connections = 1\nmqtt.retained_message_store.max_messages = 2",
			"{rabbitmq_mqtt, [{max_connections, 1}, {retained_message_store_max_messages, 2}]}", "max-mqtt-connections=1 mqtt-max-retained-messages=2"},
		{"amqp_client.ssl_options.verify = verify_none\namqp_client.ssl_options.versions.1 = tlsv1.3",
			"{amqp_client, [{ssl_options, [{verify, verify_none}, {versions, ['tlsv1.3']}]}]}", ""},
		{"frame_max = 128KB", "{rabbit, [{frame_max, 131072}]}", "amqp-frame-max=131072"},
		{"total_memory_available_override_value = 1GB", `{rabbit, [{total_memory_available_override_value, "1GB"}]}`, "memory-limit=600000000"},
		{"listeners.tcp = none", "{rabbit, [{tcp_listeners, []}]}", "amqp=off fire=off fire-websocket=strict"},
		{"listeners.tcp.a = 0.0.0.0:5672\nlisteners.tcp.b = :::5672", `{rabbit, [{tcp_listeners, [{"0.0.0.0", 5672}, {"::", 5672}]}]}`,
			"amqp=0.0.0.0:5672 extra-listeners= fire-websocket=auto"},
		{"listeners.tcp.a = 127.0.0.1:5672\nlisteners.tcp.b = ::1:5672", "{rabbit, [{tcp_listeners, [{{127,0,0,1}, 5672}, {{0,0,0,0,0,0,0,1}, 5672}]}]}",
			"amqp=127.0.0.1:5672 extra-listeners=amqp=[::1]:5672 fire-websocket=strict"},
		{"mqtt.listeners.tcp = none", "{rabbitmq_mqtt, [{tcp_listeners, []}]}", "mqtt=off"},
		{"mqtt.listeners.tcp.1 = 127.0.0.1:1884", `{rabbitmq_mqtt, [{tcp_listeners, [{"127.0.0.1", 1884}]}]}`, "mqtt=127.0.0.1:1884"},
		{"prometheus.tcp.listener = none", "{rabbitmq_prometheus, [{tcp_config, []}]}", "metrics=off metrics-auth=management"},
		{"prometheus.authentication.enabled = true", "{rabbitmq_prometheus, [{authentication, [{enabled, true}]}]}", "metrics=15692 metrics-auth=all"},
		{"management.tcp.ip = 127.0.0.1", "{rabbitmq_management, [{tcp_config, [{ip, {127,0,0,1}}]}]}", "http=127.0.0.1:15672"},
		{"management.cors.allow_origins.1 = *", `{rabbitmq_management, [{cors_allow_origins, ["*"]}]}`, "cors-origins=*"},
		{"definitions.local.path = /d\ndefinitions.skip_if_unchanged = true",
			`{rabbit, [{definitions, [{local_path, "/d"}, {skip_if_unchanged, true}]}]}`, "import=/d import-if-changed=true"},
	} {
		for file, text := range map[string]string{"rabbitmq.conf": c.conf, "advanced.config": "[" + c.erlang + "]."} {
			dir := etc(t, file, text, "enabled_plugins", "[rabbitmq_management, rabbitmq_prometheus, rabbitmq_mqtt].")
			config := mustResolve(t, Sources{RabbitMQDir: dir})
			wantSettings(t, config, c.want)
			if config.Warnings != nil {
				t.Errorf("%s: %q", text, config.Warnings)
			}
		}
	}
}

func TestKeysOfRabbitMQ43(t *testing.T) {
	dir := etc(t, "rabbitmq.conf", `
web_mqtt.allow_origins.1 = https://a.example
web_stomp.allow_origins.1 = https://b.example
stream.max_connections = 4
quorum_queue.wal_max_size_bytes = 1000
metadata_store.khepri.snapshot_interval = 1
listeners.startup_delay = 1
`, "enabled_plugins", "[rabbitmq_web_mqtt, rabbitmq_web_stomp, rabbitmq_stream].")
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: dir}),
		"web-mqtt-origins=https://a.example web-stomp-origins=https://b.example max-stream-connections=4")
}

func TestVHostDefaultsInTheErlangFormat(t *testing.T) {
	dir := etc(t, "advanced.config", `[{rabbit, [
		{default_users, [{<<"a.b">>, [{<<"tags">>, [monitoring, management]}, {<<"read">>, "^r"}]}]},
		{default_policies, [{operator, [{<<"c">>, [{<<"expires">>, 60000}]}]}]}]}].`)
	got := mustResolve(t, Sources{RabbitMQDir: dir}).Options.Rules.NewVHosts
	if len(got) != 2 || got[0].User.Name != "a.b" || len(got[0].User.Tags) != 2 || got[0].Permission.Read != "^r" ||
		got[1].Policy.Definition[0].Value.String() != "60000" {
		t.Errorf("%+v", got)
	}
}

func TestErlangParameterReplacesItsKeys(t *testing.T) {
	c := mustResolve(t, Sources{RabbitMQDir: etc(t, "rabbitmq.conf", "management.tcp.ip = 127.0.0.1",
		"advanced.config", "[{rabbitmq_management, [{tcp_config, [{port, 80}]}]}].")})
	wantSettings(t, c, "http=80")
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "advanced.config:1 replaces") {
		t.Errorf("%q", c.Warnings)
	}
}

func TestPluginsOpenTheirPorts(t *testing.T) {
	for _, c := range [][3]string{
		{"rabbitmq_prometheus", "management.tcp.port = 80", "http=off metrics=15692"},
		{"rabbitmq_management", "prometheus.tcp.port = 9", "http=15672 metrics=off metrics-auth=management"},
		{"rabbitmq_shovel_management, rabbitmq_shovel_prometheus", "", "http=15672 metrics=15692 metrics-auth=management"},
		{"rabbitmq_web_dispatch", "", "http=off metrics=off"},
		{"rabbitmq_web_stomp", "web_stomp.port = 81", "stomp=61613 web-stomp=81 mqtt=off"},
	} {
		wantSettings(t, mustResolve(t, Sources{RabbitMQDir: etc(t, "enabled_plugins", "["+c[0]+"].", "rabbitmq.conf", c[1])}), c[2])
	}
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: etc(t, "rabbitmq.conf", "prometheus.tcp.ip = 127.0.0.1")}),
		"http=15672 metrics=127.0.0.1:15692 metrics-auth=management")
	wantSettings(t, mustResolve(t, Sources{Env: environment("RABBITMQ_ENABLED_PLUGINS", "rabbitmq_mqtt,rabbitmq_top")}), "http=15672 mqtt=1883")
	wantSettings(t, mustResolve(t, Sources{Flags: map[string]string{"metrics": "9"}}), "metrics-auth=off")
}

// Earlier releases started with these keys, so each error names the setting that restores that.
func TestRefusedKeysCanBeIgnored(t *testing.T) {
	for _, c := range [][3]string{
		{"rabbitmq.conf", "cluster_formation.peer_discovery_backend = k8s", "cluster_formation"},
		{"rabbitmq.conf", "cluster_formation.target_cluster_size_hint = 3", "cluster_formation"},
		{"rabbitmq.conf", "cluster_formation.classic_config.nodes.1 = rabbit@elsewhere.invalid", "cluster_formation"},
		{"rabbitmq.conf", "queue_types.classic.enabled = false", "queue_types.classic.enabled"},
		{"rabbitmq.conf", "raft.data_dir = /wal", "raft.data_dir"},
		{"rabbitmq.conf", "quorum_queue.future = 1", "quorum_queue.future"},
		{"rabbitmq.conf", "mqtt.future_auth = 1", "mqtt.future_auth"},
		{"advanced.config", "[{rabbitmq_shovel, [{shovels, [{a, [{queue, <<>>}]}]}]}].", "shovel.shovels"},
		{"advanced.config", "[{rabbit, [{cluster_nodes, {['a@b', 'c@d'], disc}}]}].", "cluster_formation"},
		{"rabbitmq-env.conf", "NODE_IP_ADDRESS=$(hostname -i)", "RABBITMQ_NODE_IP_ADDRESS"},
	} {
		from := Sources{RabbitMQDir: etc(t, c[0], "\n"+c[1])}
		wantError(t, from, c[0]+":2: ", "--ignore-rabbitmq-keys "+c[2])
		from.Flags = map[string]string{"ignore-rabbitmq-keys": c[2]}
		mustResolve(t, from)
	}
}

func TestRabbitMQEnvironmentScript(t *testing.T) {
	dir := etc(t, "rabbitmq-env.conf", "\uFEFF# local only\r\nIP=127.0.0.1\r\n  export NODE_IP_ADDRESS=\"${IP}\" # c\r\n"+
		"RABBITMQ_NODE_PORT=1\r\nNODENAME=rabbit@`hostname`\r\n")
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: dir, Env: environment("RABBITMQ_NODE_PORT", "2")}), "amqp=127.0.0.1:2")
}

var testCookie = strings.Repeat("c", 32)

func nodeList(names ...string) (conf string) {
	for _, name := range names {
		conf += "cluster_formation.classic_config.nodes." + name[len(name)-1:] + " = " + name + "\n"
	}
	return conf
}

func TestNodeListConfiguresACluster(t *testing.T) {
	hosts := nodeList("rabbit@mq3", "rabbit@mq1", "rabbit@mq2")
	for _, c := range []struct{ conf, self, want string }{
		{hosts, "rabbit@mq2", "node-name=mq2 cluster-listen=25672 cluster-peers=mq1=mq1:25672,mq2=mq2:25672,mq3=mq3:25672"},
		{hosts + "distribution.listener.port_range.min = 4000\ndistribution.listener.interface = 192.0.2.1", "rabbit@MQ1",
			"cluster-listen=192.0.2.1:4000 cluster-peers=mq1=mq1:4000,mq2=mq2:4000,mq3=mq3:4000"},
		{nodeList("rabbit@localhost"), "", "cluster-peers= node-name="},
		{"cluster_formation.classic_config.nodes.1 = two@localhost\ncluster_formation.classic_config.nodes.2 = one@localhost", "two",
			"node-name=two-localhost cluster-listen=localhost:25673 cluster-peers=one-localhost=localhost:25672,two-localhost=localhost:25673"},
	} {
		env := environment("RABBITMQ_NODENAME", c.self, "RABBITMQ_ERLANG_COOKIE", testCookie)
		config := mustResolve(t, Sources{RabbitMQDir: etc(t, "rabbitmq.conf", c.conf), Env: env})
		wantSettings(t, config, c.want)
		if strings.Contains(config.Text(), testCookie) {
			t.Error("the cookie is shown")
		}
	}
	dir := etc(t, "rabbitmq.conf", hosts, ".erlang.cookie", "\nTWENTYCAPITALLETTERS", "data/journal/1", "")
	from := Sources{RabbitMQDir: dir, Env: environment("RABBITMQ_NODENAME", "rabbit@mq1", "HOME", dir)}
	wantError(t, from, ".erlang.cookie:2: the secret is shorter", "--cluster-secret-file")
	from.Flags = map[string]string{"cluster-secret-file": testSecret, "data": filepath.Join(dir, "data")}
	wantError(t, from, "firemq cluster init", "--ignore-rabbitmq-keys cluster_formation")
	from.Flags = clusterCompanions("")
	wantSettings(t, mustResolve(t, from), "node-name=a")
}

// These are the kinds of keys that the Kubernetes operator, Helm charts and the Docker image write.
func TestGeneratedConfigurationsStart(t *testing.T) {
	const kubernetes = `
		queue_master_locator = min-masters
		disk_free_limit.absolute = 2GB
		cluster_partition_handling = pause_minority
		cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s
		cluster_formation.k8s.host = kubernetes.default
		cluster_formation.k8s.address_type = hostname
		cluster_formation.node_cleanup.only_log_warning = true
		cluster_name = shop
		auth_mechanisms.1 = PLAIN
		total_memory_available_override_value = 1717986919
		prometheus.tcp.port = 9419
		tcp_listen_options.backlog = 128
		loopback_users.guest = false
		log.console = true
	`
	const plugins = "[rabbitmq_peer_discovery_k8s,rabbitmq_prometheus,rabbitmq_management,rabbitmq_auth_backend_ldap]."
	const want = "cluster-name=shop memory-limit=1030792151 metrics=9419 http=15672"
	single := etc(t, "conf.d/10.conf", kubernetes+"cluster_formation.target_cluster_size_hint = 1", "enabled_plugins", plugins)
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: single}), want)
	from := Sources{RabbitMQDir: etc(t, "rabbitmq.conf", kubernetes, "enabled_plugins", plugins)}
	wantError(t, from, "--node-name, --cluster-listen, --cluster-peers and --cluster-secret-file")
	from.Flags, from.Env = clusterCompanions(""), environment("RABBITMQ_MNESIA_BASE", "/m", "FIREMQ_DATA", "/d")
	wantSettings(t, mustResolve(t, from), want)
}

func TestEditedFilesGiveTheSameOptions(t *testing.T) {
	resolve := func(edit func(comment, text string) string) Options {
		dir := etc(t, "advanced.config", edit("%", "[{rabbit,\n[{heartbeat, 7}]}].\n"), "enabled_plugins", edit("%", "[rabbitmq_mqtt,\nrabbitmq_top].\n"),
			"rabbitmq.conf", edit("#", "cluster_name = '''\nshop\n'''\n"))
		return mustResolve(t, Sources{RabbitMQDir: dir}).Options
	}
	want := resolve(func(_, text string) string { return text })
	for name, edit := range map[string]func(comment, text string) string{
		"CRLF":        func(_, text string) string { return "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n") },
		"indentation": func(_, text string) string { return "  " + strings.ReplaceAll(text, "\n", " \n\t") },
		"comments":    func(c, text string) string { return c + " it's \"new\"\n\n" + text + c + " end" },
	} {
		if got := resolve(edit); !reflect.DeepEqual(got, want) || got.ClusterName != "shop" {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for _, variable := range []string{"RABBITMQ_DEFAULT_PASS_FILE", "FIREMQ_DEFAULT_PASS_FILE"} {
		dir := etc(t, "clean", "\uFEFF# the password\r\nhunter2\r\n\r\n", "indented", "\n hunter2")
		wantSettings(t, mustResolve(t, Sources{Env: environment(variable, filepath.Join(dir, "clean"))}), "default-pass=hunter2")
		wantError(t, Sources{Env: environment(variable, filepath.Join(dir, "indented"))}, "indented:2: ")
	}
}

func TestWarningsIgnoreTheLogLevel(t *testing.T) {
	var out bytes.Buffer
	log := mustResolve(t, Sources{Flags: map[string]string{"log-level": "off"}}).NewLog(&out)
	log.Warn("hidden")
	log.WarnAlways("shown", "a", 1)
	log.Flush()
	if !strings.HasSuffix(out.String(), "level=WARN msg=shown a=1\n") || strings.Contains(out.String(), "hidden") {
		t.Errorf("%q", out.String())
	}
}

func TestFilesBesideANamedFileAreNotSkippedSilently(t *testing.T) {
	for _, c := range []struct{ file, variable, path, critical, harmless string }{
		{"advanced.config", "RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config", "[{rabbit, [{default_queue_type, quorum}]}].", "[{rabbit, [{heartbeat, 5}]}]."},
		{"conf.d/a.conf", "RABBITMQ_CONFIG_FILES", "conf.d", "default_queue_type = quorum", "heartbeat = 5"},
	} {
		sources := func(text string, named bool) Sources {
			dir := etc(t, "rabbitmq.conf", "", c.file, text)
			env := []string{"RABBITMQ_CONFIG_FILE", filepath.Join(dir, "rabbitmq.conf")}
			if named {
				env = append(env, c.variable, filepath.Join(dir, c.path))
			}
			return Sources{Env: environment(env...)}
		}
		from := sources(c.critical, false)
		wantError(t, from, filepath.FromSlash(c.file)+":1: ", "--ignore-rabbitmq-keys "+c.variable)
		from.Flags = map[string]string{"ignore-rabbitmq-keys": c.variable}
		wantSettings(t, mustResolve(t, from), "default-queue-type=classic")
		wantSettings(t, mustResolve(t, sources(c.critical, true)), "default-queue-type=quorum")
		if got := mustResolve(t, sources(c.harmless, false)).Warnings; len(got) != 1 || !strings.Contains(got[0], "set "+c.variable) {
			t.Errorf("%s: warnings %q", c.file, got)
		}
	}
}

// The key in the file has another port, so the error must name the flag of the listener in conflict.
func TestConflictWithADerivedListenerNamesItsFlag(t *testing.T) {
	dir, flags := etc(t, "rabbitmq.conf", "listeners.tcp.1 = 127.0.0.1:5672"), map[string]string{"amqp": "127.0.0.1:5673"}
	_, err := Resolve(Sources{Env: environment("RABBITMQ_CONFIG_FILE", dir+"/rabbitmq.conf"), Flags: flags})
	if err == nil || !strings.HasPrefix(err.Error(), `--fire "127.0.0.1:5673", whose host is that of `) {
		t.Errorf("got %v", err)
	}
	// For rabbitmq-server, that listener is optional.
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: dir, Flags: flags}), "fire=off")
}
