//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/bench"
)

// launcher starts the processes of a broker, and returns when it serves clients.
type launcher func(ctx context.Context, s *settings, b *broker) error

var peers = map[string]launcher{"rabbitmq": rabbitMQ, "mosquitto": mosquitto, "lavinmq": lavinMQ, "kafka": apacheKafka}

func (s *settings) uses(p port) bool {
	if s.growth {
		return p == mqttPort || p == kafkaPort
	}
	return slices.ContainsFunc(s.loads, func(l load) bool { return l.port == p })
}

// writeShovel writes a definitions file if the run has the shovel load. Importing one suppresses
// the default user, so the file has that too.
func (s *settings) writeShovel(b *broker, uri string) error {
	b.shovel = slices.ContainsFunc(s.loads, func(l load) bool { return l.name == shovelLoad })
	if !b.shovel {
		return nil
	}
	const salt = "salt"
	hash := sha256.Sum256([]byte(salt + "guest"))
	return os.WriteFile(b.path("definitions.json"), fmt.Appendf(nil, `{
		"vhosts": [{"name": "/"}],
		"users": [{"name": "guest", "tags": ["administrator"], "password_hash": %q,
			"hashing_algorithm": "rabbit_password_hashing_sha256"}],
		"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
		"parameters": [{"vhost": "/", "component": "shovel", "name": "bench", "value": {
			"src-uri": %q, "src-queue": %q, "dest-uri": %q, "dest-queue": %q}}]
	}`, base64.StdEncoding.EncodeToString(append([]byte(salt), hash[:]...)), uri, shovelSource, uri, shovelDestination), 0o644)
}

func fireMQ(command []string) launcher {
	return func(ctx context.Context, s *settings, b *broker) error {
		b.listeners = []port{amqpPort, tlsPort, firePort, mqttPort, stompPort, streamPort, kafkaPort}
		flags := map[port]string{
			amqpPort: "--amqp", tlsPort: "--amqps", firePort: "--fire", httpPort: "--http",
			mqttPort: "--mqtt", stompPort: "--stomp", streamPort: "--stream", kafkaPort: "--kafka",
		}
		var members []string
		for node := range b.nodes() {
			members = append(members, fmt.Sprintf("%d=%s:%s", node, b.peerHost(), b.port(node, peerPort)))
		}
		err := errors.Join(s.writeShovel(b, "amqp://"), os.WriteFile(b.path("secret"), []byte(rand.Text()+rand.Text()), 0o600))
		for node := range b.nodes() {
			args := append(slices.Clone(command), "--data", b.dataDir(node), "--log-level", "warn",
				"--fires", "off", "--tls-cert", b.path(certificateFile), "--tls-key", b.path(keyFile))
			for p, flag := range flags {
				if p < mqttPort || p == httpPort || s.uses(p) { // early releases lack the other flags
					args = append(args, flag, b.nodeAddress(node, p))
				}
			}
			if b.shovel {
				args = append(args, "--import", b.path("definitions.json"))
			}
			if b.cluster {
				args = append(args, "--node-name", strconv.Itoa(node), "--cluster-listen", b.nodeAddress(node, peerPort),
					"--cluster-peers", strings.Join(members, ","), "--cluster-secret-file", b.path("secret"))
			}
			err = errors.Join(err, b.spawn(nil, args...))
		}
		if err == nil {
			err = s.startProxy(ctx, b)
		}
		if err == nil && b.cluster {
			err = b.await(ctx, func() error { return b.findLeader(ctx) })
		}
		if err != nil {
			return err
		}
		return b.awaitLogin(ctx)
	}
}

// findLeader succeeds when every node of a FireMQ cluster knows a leader.
func (b *broker) findLeader(ctx context.Context) error {
	for node := range clusterSize {
		body, err := b.get(ctx, node, "/api/cluster")
		var status struct{ Leader string }
		if err == nil {
			err = json.Unmarshal(body, &status)
		}
		if err == nil {
			b.leader, err = strconv.Atoi(status.Leader)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *broker) awaitLogin(ctx context.Context) error {
	return b.await(ctx, func() error { return bench.Ping(ctx, "amqp://"+b.address(amqpPort), patience) })
}

// rabbitMQ enables only the plugins that the loads need. In a cluster, the leader of a quorum
// queue is the node on which it is declared.
func rabbitMQ(ctx context.Context, s *settings, b *broker) error {
	root, err := filepath.Abs(s.rabbitDir)
	if err != nil {
		return err
	}
	err = errors.Join(s.writeShovel(b, "amqp://"), os.WriteFile(b.path(".erlang.cookie"), []byte(rand.Text()), 0o400))
	// A port mapper that Erlang starts itself would outlive the nodes.
	err = errors.Join(err, b.spawn(nil, filepath.Join(root, "bin/epmd"), "-address", b.peerHost(), "-port", b.port(0, epmdPort)))
	if err != nil {
		return fmt.Errorf("%w; run make oracle-next-deps", err)
	}
	b.listeners = []port{amqpPort, tlsPort}
	var env []string
	for node := range b.nodes() {
		config, plugins := b.rabbitConfig(s, node)
		file := b.path(strconv.Itoa(node))
		env = []string{
			"PATH=" + filepath.Join(root, "bin") + ":" + os.Getenv("PATH"), "HOME=" + b.dir,
			"RABBITMQ_NODENAME=" + b.rabbitNode(node), "RABBITMQ_DIST_PORT=" + b.port(node, peerPort),
			"ERL_EPMD_PORT=" + b.port(0, epmdPort), "RABBITMQ_MNESIA_BASE=" + b.dataDir(node), "RABBITMQ_LOG_BASE=" + file,
			"RABBITMQ_CONFIG_FILE=" + file + ".conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + file + ".plugins",
			"RABBITMQ_USE_LONGNAME=" + strconv.FormatBool(b.delayed),
			// Busy waiting would count as CPU time.
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none",
		}
		err = errors.Join(err,
			os.WriteFile(file+".conf", []byte(strings.Join(config, "\n")+"\n"), 0o644),
			os.WriteFile(file+".plugins", []byte("["+strings.Join(plugins, ",")+"].\n"), 0o644),
			b.spawn(env, filepath.Join(root, "lib/rabbitmq/sbin/rabbitmq-server")))
	}
	if err == nil {
		err = s.startProxy(ctx, b)
	}
	if err == nil {
		err = b.awaitPorts(ctx, b.listeners...)
	}
	if err == nil && b.cluster {
		ctl := exec.CommandContext(ctx, filepath.Join(root, "lib/rabbitmq/sbin/rabbitmqctl"), "await_online_nodes", strconv.Itoa(clusterSize))
		ctl.Env = env
		err = ctl.Run()
	}
	if err != nil {
		return err
	}
	return b.awaitLogin(ctx)
}

// rabbitNode returns a node's name, whose host the other nodes connect to.
func (b *broker) rabbitNode(node int) string {
	if b.delayed {
		return fmt.Sprintf("paired%d@%s", node, proxyHost)
	}
	return fmt.Sprintf("paired%d@localhost", node)
}

func (b *broker) rabbitConfig(s *settings, node int) (lines, plugins []string) {
	lines = []string{
		"listeners.tcp.default = " + b.nodeAddress(node, amqpPort), "listeners.ssl.default = " + b.nodeAddress(node, tlsPort),
		"ssl_options.certfile = " + b.path(certificateFile), "ssl_options.keyfile = " + b.path(keyFile),
		"ssl_options.verify = verify_none", "distribution.listener.interface = 127.0.0.1",
	}
	for p, plugin := range map[port]string{mqttPort: "mqtt", stompPort: "stomp", streamPort: "stream"} {
		if s.uses(p) {
			lines = append(lines, plugin+".listeners.tcp.default = "+b.nodeAddress(node, p))
			plugins = append(plugins, "rabbitmq_"+plugin)
			b.listeners = append(b.listeners, p)
		}
	}
	if s.uses(streamPort) {
		lines = append(lines, "stream.advertised_host = 127.0.0.1")
	}
	if b.shovel {
		lines = append(lines, "load_definitions = "+b.path("definitions.json"))
		plugins = append(plugins, "rabbitmq_shovel")
	}
	if b.cluster {
		lines = append(lines, "cluster_formation.peer_discovery_backend = classic_config")
		for i := range clusterSize {
			lines = append(lines, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s", i+1, b.rabbitNode(i)))
		}
	}
	return lines, plugins
}

// mosquitto gets FireMQ's limit of messages in flight, and no persistence.
func mosquitto(ctx context.Context, _ *settings, b *broker) error {
	b.listeners = []port{mqttPort}
	config := "listener " + b.port(0, mqttPort) + " 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n" +
		"max_inflight_messages 128\nlog_type error\nuser root\n"
	err := os.WriteFile(b.path("mosquitto.conf"), []byte(config), 0o644)
	if err == nil {
		err = b.spawn(nil, "/usr/sbin/mosquitto", "-c", b.path("mosquitto.conf"))
	}
	if err != nil {
		return err
	}
	return b.awaitPorts(ctx, mqttPort)
}
