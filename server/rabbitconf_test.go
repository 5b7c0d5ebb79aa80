package server

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bytesize"
)

// etc creates a directory from pairs of file name and content.
func etc(t *testing.T, files ...string) string {
	t.Helper()
	dir := t.TempDir()
	for pair := range slices.Chunk(files, 2) {
		path := filepath.Join(dir, pair[0])
		os.MkdirAll(filepath.Dir(path), 0o700)
		if err := os.WriteFile(path, []byte(pair[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func mustResolve(t *testing.T, from Sources) *Config {
	t.Helper()
	c, err := Resolve(from)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantSettings(t *testing.T, c *Config, pairs string) {
	t.Helper()
	for pair := range strings.FieldsSeq(pairs) {
		if flag, want, _ := strings.Cut(pair, "="); value(c, flag) != want {
			t.Errorf("--%s is %q, want %q", flag, value(c, flag), want)
		}
	}
}

func TestRabbitMQKeys(t *testing.T) {
	const cert = "ssl_options.certfile = c\nssl_options.keyfile = k\n"
	for _, c := range [][2]string{
		{"management.load_definitions = /d.json", "import=/d.json"},
		{"definitions.import_backend = local_filesystem\ndefinitions.local.path = /d", "import=/d"},
		{"listeners.tcp.default = 6000", "amqp=6000 fire=5673"},
		{"listeners.tcp.default = 5673", "amqp=5673 fire=off"},
		{"listeners.tcp.1 = ::1:6000\nlisteners.tcp.2 = 7000", "amqp=[::1]:6000 fire=[::1]:5673"},
		{cert + "listeners.tcp = none\nlisteners.ssl.default = 5671", "amqp=off fire=off amqps=5671"},
		{cert + "ssl_options.cacertfile = ca\nssl_options.verify = verify_peer\nmanagement.ssl.port = 15671",
			"tls-client-ca=ca tls-client-auth=require https-client-auth=off https=15671 http=off auth-mechanisms=PLAIN,AMQPLAIN,ANONYMOUS,SCRAM-SHA-256,SCRAM-SHA-512"},
		{"auth_oauth2.resource_server_id = mq\nauth_oauth2.signing_keys.a = a.pem\nauth_oauth2.default_key = a\n" +
			"auth_oauth2.scope_aliases.1.alias = api://ops\nauth_oauth2.scope_aliases.1.scope = mq.tag:monitoring\nauth_oauth2.scope_aliases.dev = mq.read:*/*",
			"oauth-keys=a.pem oauth-scope-aliases=api://ops=mq.tag:monitoring,dev=mq.read:*/*"},
		{"auth_mechanisms.2 = PLAIN\nauth_mechanisms.1 = EXTERNAL\nssl_cert_login_from = common_name", "auth-mechanisms=EXTERNAL,PLAIN tls-login-from=common_name"},
		{"auth_backends.1 = rabbit_auth_backend_oauth2\nauth_oauth2.resource_server_id = mq\nauth_oauth2.issuer = https://id.example",
			"auth-backends=oauth2 oauth-audience=mq oauth-issuer=https://id.example"},
		{cert + "ssl_options.cacertfile = ca\nssl_options.verify = verify_none", "tls-key=k amqps=off"},
		{"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = 80", "http=127.0.0.1:80"},
		{"management.listener.port = 80\nmanagement.listener.ssl = false", "http=80"},
		{"prometheus.tcp.port = 9\nprometheus.return_per_object_metrics = true", "metrics=9 metrics-per-object=true"},
		{"loopback_users.guest = false", "loopback-users="},
		{"loopback_users = none", "loopback-users="},
		{"loopback_users.a = true\nloopback_users.b = true", "loopback-users=a,b"},
		{"default_user_tags.monitoring = true\ndefault_permissions.read = ^a", "default-tags=monitoring default-read=^a"},
		{`default_pass = 'a#=\'b' # c`, "default-pass=a#='b"},
		{"default_vhost = $(NAME)-1", "default-vhost=shop-1"},
		{"consumer_timeout = 600000\nhandshake_timeout = 2000", "consumer-timeout=600000ms handshake-timeout=2000ms"},
		{"channel_max = 0\nframe_max = 8192\nheartbeat = 5", "channel-max=65535 amqp-frame-max=8192 heartbeat=5"},
		{"vm_memory_high_watermark.relative = 0.57", "memory-limit=57%"},
		{"vm_memory_high_watermark.absolute = 2Gi\nvm_memory_high_watermark.relative = 0.5", "memory-limit=2Gi"},
		{"disk_free_limit.absolute = 1GB", "disk-free-limit=1GB"},
		{"log.console.level = warning\nlog.file.level = debug", "log-level=warning"},
		{"auth_backends.1 = internal\nauth_mechanisms.1 = PLAIN", "default-user=guest"},
	} {
		t.Run(c[1], func(t *testing.T) {
			from := Sources{RabbitMQDir: etc(t, "rabbitmq.conf", c[0]), Env: environment("NAME", "shop")}
			wantSettings(t, mustResolve(t, from), c[1])
		})
	}
}

func TestAnyAtomDisablesTheConsumerTimeout(t *testing.T) {
	for _, atom := range []string{"false", "undefined", "infinity", "none"} {
		env := environment("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-rabbit consumer_timeout "+atom)
		wantSettings(t, mustResolve(t, Sources{RabbitMQDir: etc(t), Env: env}), "consumer-timeout=0")
	}
}

func TestRabbitMQErlangFormat(t *testing.T) {
	dir := etc(t, "rabbitmq.config", `%% comment
[{rabbit, [{loopback_users, []}, {tcp_listeners, [{"127.0.0.1", 6000}]}, {default_pass, <<"a%\"b">>},
           {default_permissions, [<<"c">>, <<"w">>, <<"r">>]}, {vm_memory_high_watermark, 0.5},
           {auth_mechanisms, ['PLAIN']}, {other, #{a => 1}}]},
 {rabbitmq_management, [{listener, [{port, 80}, {ssl, false}]}]}].`,
		"advanced.config", "[{rabbit, [{consumer_timeout, undefined}]}].")
	env := environment("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
		`+S 2:2 -rabbit heartbeat 7 disk_free_limit 99 -rabbitmq_management load_definitions "/d.json"`)
	wantSettings(t, mustResolve(t, Sources{RabbitMQDir: dir, Env: env}), `loopback-users= http=80
		amqp=127.0.0.1:6000 default-pass=a%"b default-write=w memory-limit=50% consumer-timeout=0
		heartbeat=7 disk-free-limit=99 import=/d.json`)
}

func TestRabbitMQErrorsNameFileAndLine(t *testing.T) {
	for file, texts := range map[string][]string{
		"rabbitmq.conf": {
			"ssl_options.verify = verify_peer", "auth_mechanisms.1 = GSSAPI",
			"ssl_options.fail_if_no_peer_cert = true", "ssl_cert_login_from = serial",
			"auth_backends.1 = dummy", "proxy_protocol = yes", "default_password = hunter2",
			"default_pass hunter2", "default_pass = 'hunter2", `default_pass = "hunter2"`,
			"default_pass = encrypted:hunter2", "default_pass = $(UNSET)", "default_pass = #hunter2",
			"heartbeat = soon", "loopback_users.guest = no", "definitions.import_backend = https", "h\x00e\x00",
		},
		"advanced.config": {
			"[{rabbit, [{ssl_options, [{verify, verify_peer}]}]}].",
			"[{rabbit, [{auth_backends, [{rabbit_auth_backend_dummy, rabbit_auth_backend_internal}]}]}].",
			`[{rabbit, [{default_pass, {encrypted, <<"hunter2">>}}]}].`,
			"[{rabbit, [{x, fun a:b/1}]}].", "[{rabbit, []}]", `["other.config"].`,
		},
	} {
		for _, text := range texts {
			_, err := Resolve(Sources{RabbitMQDir: etc(t, file, "\n"+text)})
			if err == nil || !strings.Contains(err.Error(), file+":2: ") || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
}

func TestRabbitMQPrecedence(t *testing.T) {
	dir := etc(t, "rabbitmq.conf", "heartbeat = 1\nchannel_max = 1\ndefault_user = a\ndefault_vhost = a",
		"conf.d/20.conf", "heartbeat = 3", "conf.d/10.conf", "heartbeat = 2", "conf.d/30.bak", "heartbeat = 4",
		"secret", "from-file\r\n")
	wantSettings(t, mustResolve(t, Sources{
		File: settingsFile(t, "users.default_vhost = 'c'"),
		Env: environment(
			"RABBITMQ_CONFIG_FILE", filepath.Join(dir, "rabbitmq"), "RABBITMQ_CONFIG_FILES", filepath.Join(dir, "conf.d"),
			"RABBITMQ_DEFAULT_USER", "b", "RABBITMQ_DEFAULT_VHOST", "b", "RABBITMQ_DEFAULT_PASS", "b",
			"FIREMQ_DEFAULT_PASS_FILE", filepath.Join(dir, "secret")),
	}), "channel-max=1 heartbeat=3 default-user=b default-vhost=c default-pass=from-file")
}

func TestConfigurationWarnings(t *testing.T) {
	c := mustResolve(t, Sources{
		RabbitMQDir: etc(t, "rabbitmq.conf", "hartbeat = 1\nlog.console = true\nlog.file = x.log",
			"enabled_plugins", "[rabbitmq_management, custom_plugin]."),
		File: settingsFile(t, "limits.consumer_timeout = 1800000"),
		Env:  environment("RABBITMQ_ERLANG_COOKIE", "x"),
	})
	want := []string{"custom_plugin", "did you mean heartbeat?", "conf:3: log.file", "ERLANG_COOKIE", "1800000ms"}
	if !slices.EqualFunc(c.Warnings, want, strings.Contains) {
		t.Errorf("%q, want %q", c.Warnings, want)
	}
	got := UnknownVariables([]string{"FIREMQ_X=1", "FIREMQ_DATA=d", "FIREMQ_SERVICE_HOST=h", "FIREMQ_PORT_5672_TCP=p"})
	if !slices.Equal(got, []string{"FIREMQ_X"}) {
		t.Errorf("unknown variables: %q", got)
	}
}

func TestOnlyCloseKeysAreSuggested(t *testing.T) {
	for key, want := range map[string]string{"listeners.proxy_protocol": "proxy.protocol", "listeners.path_prefix": "proxy.path_prefix"} {
		if got := nearest(key); !strings.Contains(got, want) {
			t.Errorf("%s: %s", key, got)
		}
	}
	for _, key := range []string{"log.fire_hose", "log.file"} {
		if got := nearest(key); got != noSuggestion && !strings.Contains(got, key) {
			t.Errorf("%s: %s", key, got)
		}
	}
}

func TestFileVariantsGiveTheSameOptions(t *testing.T) {
	const conf = "heartbeat = 30\ndefault_vhost = 'a b'\nvm_memory_high_watermark.absolute = '2Gi'\n"
	const toml = "limits.heartbeat = 30\nusers.default_vhost = 'a b'\nlimits.memory = '2048Mi'\n"
	empty := t.TempDir() // both variants run as rabbitmq-server
	want := mustResolve(t, Sources{RabbitMQDir: empty}).Options
	want.Heartbeat, want.DefaultVHost, want.MemoryLimit = 30*time.Second, "a b", MemoryLimit{Bytes: 2 << 30}
	for _, bom := range []string{"", "\uFEFF"} {
		for _, r := range [][2]string{
			{"\n", "\r\n"}, {"\n", " # it's = x\n\n# y\n"}, {" = ", "="}, {" = ", "\t =  "}, {"'", `"`}, {"\n", " \n\t"},
		} {
			for _, from := range []Sources{
				{RabbitMQDir: etc(t, "rabbitmq.conf", bom+strings.ReplaceAll(conf, r[0], r[1]))},
				{RabbitMQDir: empty, File: settingsFile(t, bom+strings.ReplaceAll(toml, r[0], r[1]))},
			} {
				if got := mustResolve(t, from).Options; !reflect.DeepEqual(got, want) {
					t.Errorf("%q: %+v", r, got)
				}
			}
		}
	}
}

func TestShortSizeUnitsMatchRabbitMQ(t *testing.T) {
	for text, want := range map[string]int64{"2k": 2e3, "2M": 2e6, "2G": 2e9, "2Gi": 2 << 30} {
		if got, err := bytesize.Parse(text); err != nil || got != want {
			t.Errorf("%s: %d, %v; want %d", text, got, err, want)
		}
	}
}
