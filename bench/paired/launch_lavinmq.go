//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

const lavinHint = "set FIREMQ_LAVINMQ or -lavinmq to its executable"

func (s *settings) lavinCommand() string { return cmp.Or(s.lavinPath, "lavinmq") }

// lavinVersion returns "" if LavinMQ is not installed. A path that the user has given must work.
func (s *settings) lavinVersion(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, s.lavinCommand(), "--version").Output()
	if err != nil && (s.lavinPath != "" || !errors.Is(err, exec.ErrNotFound)) {
		return "", fmt.Errorf("run LavinMQ: %w; %s", err, lavinHint)
	}
	return strings.TrimSpace(string(out)), nil
}

// lavinMQ sets tcp_nodelay, which is off before LavinMQ 2.11. Small windows would otherwise wait
// for delayed TCP acks.
func lavinMQ(ctx context.Context, s *settings, b *broker) error {
	b.listeners = []port{amqpPort, tlsPort, mqttPort}
	b.unsupported = "amqp10"
	b.syncfs = true
	// Its shovels connect over TCP, so the URI must have this broker's port.
	if err := s.writeShovel(b, "amqp://guest:guest@"+b.address(amqpPort)); err != nil {
		return err
	}
	config := "[main]\ndata_dir = " + b.dataDir(0) + "\ntcp_nodelay = true\n"
	if b.shovel {
		config += "load_definitions = " + b.path("definitions.json") + "\n"
	}
	if err := os.WriteFile(b.path("lavinmq.ini"), []byte(config), 0o644); err != nil {
		return err
	}
	env := []string{"GC_UNMAP_THRESHOLD=1"} // as in its systemd unit and its image
	err := b.spawn(env, s.lavinCommand(), "--config", b.path("lavinmq.ini"), "--bind", nodeHost,
		"--amqp-port", b.port(0, amqpPort), "--amqps-port", b.port(0, tlsPort),
		"--mqtt-port", b.port(0, mqttPort), "--mqtts-port=-1", "--http-port", b.port(0, httpPort), "--https-port=-1",
		"--metrics-http-bind", nodeHost, "--metrics-http-port", b.port(0, peerPort),
		"--clustering-bind", nodeHost, "--clustering-port=0", // it listens there even without a cluster
		"--cert", b.path(certificateFile), "--key", b.path(keyFile), "--control-unix-path", b.path("control.sock"))
	if err != nil {
		return fmt.Errorf("%w; %s", err, lavinHint)
	}
	return b.awaitLogin(ctx)
}
