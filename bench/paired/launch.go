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

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/internal/harness"
)

// launcher starts the processes of a broker, and returns when it serves clients.
type launcher func(ctx context.Context, s *settings, b *broker) error

var peers = map[string]launcher{
	"rabbitmq": rabbitMQ, "mosquitto": mosquitto, "lavinmq": lavinMQ, "kafka": apacheKafka, "jetstream": natsJetStream,
}

var listenerFlags = map[port]string{
	amqpPort: "amqp", tlsPort: "amqps", firePort: "fire", httpPort: "http",
	mqttPort: "mqtt", stompPort: "stomp", streamPort: "stream", kafkaPort: "kafka",
}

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
		var members []harness.Member
		for node := range b.nodes() {
			members = append(members, harness.Member{
				Name: strconv.Itoa(node), Listen: b.nodeAddress(node, peerPort), Dial: b.peerHost() + ":" + b.port(node, peerPort),
			})
		}
		cluster, err := harness.ClusterSettings(b.dir, members)
		err = errors.Join(err, s.writeShovel(b, "amqp://"))
		for node := range b.nodes() {
			f := harness.FireMQ{
				Listeners: map[string]string{}, Data: b.dataDir(node),
				Flags: []string{"--log-level", "warn", "--tls-cert", b.path(certificateFile), "--tls-key", b.path(keyFile)},
			}
			for p, flag := range listenerFlags {
				if p < mqttPort || p == httpPort || s.uses(p) { // early releases lack the other flags
					f.Listeners[flag] = b.nodeAddress(node, p)
				}
			}
			if b.shovel {
				f.Flags = append(f.Flags, "--import", b.path("definitions.json"))
			}
			if b.early {
				f.Flags = append(f.Flags, "--deliver-early")
			}
			if b.cluster {
				f.Flags = append(f.Flags, harness.Flags(cluster[node])...)
			}
			err = errors.Join(err, b.spawn(nil, slices.Concat(command, f.Args())...))
		}
		if err == nil {
			err = s.startProxy(ctx, b)
		}
		if err == nil && b.cluster {
			err = b.awaitLeader(ctx)
		}
		if err != nil {
			return err
		}
		return b.awaitLogin(ctx)
	}
}

func (b *broker) awaitLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return b.await(ctx, func() error { return b.findLeader(ctx) })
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
	installed := harness.RabbitMQ{Root: root}
	err = errors.Join(err, b.spawn(nil, installed.EPMD(), "-address", b.peerHost(), "-port", b.port(0, epmdPort)))
	if err != nil {
		return fmt.Errorf("%w; run make oracle-next-deps", err)
	}
	b.listeners = []port{amqpPort, tlsPort}
	for _, p := range []port{mqttPort, stompPort, streamPort} {
		if s.uses(p) {
			b.listeners = append(b.listeners, p)
		}
	}
	var env []string
	for node := range b.nodes() {
		env, err = b.rabbitConfig(root, node).Prepare()
		if err != nil {
			return err
		}
		env = append(env, "RABBITMQ_USE_LONGNAME="+strconv.FormatBool(b.delayed))
		if err := b.spawn(env, installed.Program("rabbitmq-server")); err != nil {
			return err
		}
	}
	err = s.startProxy(ctx, b)
	if err == nil {
		err = b.awaitPorts(ctx, b.listeners...)
	}
	if err == nil && b.cluster {
		ctl := exec.CommandContext(ctx, installed.Program("rabbitmqctl"), "await_online_nodes", strconv.Itoa(clusterSize))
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

func (b *broker) rabbitConfig(root string, node int) harness.RabbitMQ {
	r := harness.RabbitMQ{
		Root: root, Dir: b.path(strconv.Itoa(node)), Data: b.dataDir(node), Home: b.dir, Name: b.rabbitNode(node),
		Ports: map[string]string{}, DistPort: b.port(node, peerPort), EPMDPort: b.port(0, epmdPort),
		Conf: []string{
			"ssl_options.certfile = " + b.path(certificateFile), "ssl_options.keyfile = " + b.path(keyFile), "ssl_options.verify = verify_none",
		},
	}
	for _, p := range b.listeners {
		r.Ports[listenerFlags[p]] = b.port(node, p)
	}
	if b.shovel {
		r.Conf = append(r.Conf, "load_definitions = "+b.path("definitions.json"))
		r.Plugins = []string{"rabbitmq_shovel"}
	}
	if b.cluster {
		for i := range clusterSize {
			r.Cluster = append(r.Cluster, b.rabbitNode(i))
		}
	}
	return r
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
