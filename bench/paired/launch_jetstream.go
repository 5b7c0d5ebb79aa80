//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// natsJetStream starts NATS with its default settings, except for the suffix fsync.
func natsJetStream(ctx context.Context, s *settings, b *broker) error {
	if !b.cluster {
		return errors.New("JetStream runs on three nodes: add the suffix cluster, follower or delayed")
	}
	b.jetStream = true
	for node := range clusterSize {
		file := b.path(natsName(node) + ".conf")
		if err := os.WriteFile(file, []byte(b.natsConfig(node)), 0o644); err != nil {
			return err
		}
		if err := b.spawn(nil, s.natsPath, "--config", file); err != nil {
			return fmt.Errorf("%w; run make nats", err)
		}
	}
	if err := s.startProxy(ctx, b); err != nil {
		return err
	}
	return b.await(ctx, func() error {
		for node := range clusterSize {
			if _, err := b.get(ctx, node, "/healthz"); err != nil {
				return err
			}
		}
		return nil
	})
}

const natsNameFormat = "node%d"

func natsName(node int) string { return fmt.Sprintf(natsNameFormat, node) }

// natsConfig advertises the peer address, so that discovered routes pass the proxy too.
func (b *broker) natsConfig(node int) string {
	peer := func(node int) string { return b.peerHost() + ":" + b.port(node, peerPort) }
	var routes []string
	for other := range clusterSize {
		if other != node {
			routes = append(routes, fmt.Sprintf("%q", "nats://"+peer(other)))
		}
	}
	storage := fmt.Sprintf("store_dir: %q", b.dataDir(node))
	if b.fsync {
		storage += ", sync_interval: always"
	}
	return fmt.Sprintf(`server_name: %q
listen: %q
http: %q
jetstream { %s }
cluster { name: paired, listen: %q, advertise: %q, routes: [%s] }
`, natsName(node), b.nodeAddress(node, natsPort), b.nodeAddress(node, httpPort), storage,
		b.nodeAddress(node, peerPort), peer(node), strings.Join(routes, ", "))
}
