//go:build linux

package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/internal/tier"
)

func TestJetStreamPairDetectsWrongDeliveries(t *testing.T) {
	j := &jetStreamTurn{Options: bench.Options{Size: bodySize}, start: time.Now(), latencies: newLatencies()}
	p := &jetStreamPair{jetStreamTurn: j}
	first := p.nextBody(j.start)
	second := p.nextBody(j.start)
	for _, c := range []struct {
		name           string
		body           []byte
		valid, drained bool
	}{
		{"after a gap", second, false, false},
		{"first", first, true, false},
		{"duplicate", first, false, false},
		{"truncated", second[:10], false, false},
		{"last", second, true, true},
	} {
		if err := p.receive(c.body); (err == nil) != c.valid || (p.checkDrained() == nil) != c.drained {
			t.Errorf("%s: %v, %v", c.name, err, p.checkDrained())
		}
	}
}

func TestJetStreamSupportsItsPublishedLoads(t *testing.T) {
	if _, err := findLoads(jetStreamLoads); err != nil {
		t.Error(err)
	}
	b := &broker{jetStream: true}
	for _, c := range comparisonsOf("cluster") {
		for _, l := range c.findLoads() {
			if !b.supports(l) {
				t.Errorf("JetStream would skip %s", l.name)
			}
		}
	}
}

func TestJetStreamRuns(t *testing.T) {
	tier.Load(t)
	const server = "../../.cache/bin/nats-server"
	if _, err := os.Stat(server); err != nil {
		t.Skip("nats-server is not installed: run make nats")
	}
	out, err := buildPaired(t)("-nats", server, "-brokers", "firemq-follower,jetstream-follower-fsync", "window-1", "paced-1000")
	if err != nil || strings.Count(out, "jetstream-follower-fsync  ") != 2 {
		t.Errorf("%v: %s", err, out)
	}
}
