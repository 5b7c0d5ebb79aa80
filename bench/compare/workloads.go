package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

var (
	// targetLoads have a CPU target and a floor.
	targetLoads  = []string{"transient", "persistent", "sync", "sync-50x50", "paced", "persistent-16k", "persistent-1m"}
	featureLoads = []string{"rpc", "topic", "headers", "tls", "reconnect"}
	growthLoads  = []string{"transient-4x4", "queues-10k", "pairs-1k"}
	perfTests    = []string{"perftest", "perftest-sync"}
	clusterLoads = []string{"cluster", "cluster-latency"}
)

// standardCells are the scenarios that each broker runs by default. A cell costs over half a
// minute, and the whole comparison has to fit into 24 minutes. RabbitMQ skips "topic", whose
// bindings take it another 30 seconds per run to declare.
var standardCells = map[string][]string{
	"firemq":           slices.Concat(targetLoads, featureLoads, growthLoads, []string{"idle", "perftest"}),
	"baseline":         slices.Concat(targetLoads, []string{"idle", "rpc", "topic"}),
	"rabbitmq":         slices.Concat(targetLoads, []string{"idle", "perftest", "rpc", "headers", "tls", "reconnect"}),
	"lavinmq-nodelay":  slices.Concat(targetLoads, featureLoads, []string{"idle", "perftest"}),
	"floor":            targetLoads,
	"firemq-cluster":   clusterLoads,
	"rabbitmq-cluster": clusterLoads,
}

// wantsBroker reports whether the run includes a column.
func (s settings) wantsBroker(name string) bool {
	if len(s.brokers) == 0 {
		return standardCells[name] != nil
	}
	return slices.Contains(s.brokers, name) || slices.Contains(s.brokers, "all")
}

// wantsCell reports whether an included column runs a scenario.
func (s settings) wantsCell(scenario string, c column) bool {
	switch {
	case !c.runs(scenario), scenario == "tls" && !c.kind.tls, s.perfTest == "" && slices.Contains(perfTests, scenario):
		return false
	case len(s.scenarios) > 0:
		return slices.Contains(s.scenarios, scenario) || slices.Contains(s.scenarios, "all")
	case standardCells[c.name] == nil:
		return slices.Contains(standardCells["rabbitmq"], scenario)
	}
	return slices.Contains(standardCells[c.name], scenario)
}

// timed is a scenario that runs firemq bench with the given flags for the configured duration.
func timed(name string, flags ...string) scenario {
	return scenario{name: name, run: func(ctx context.Context, r *round, n node, c column) ([]result, error) {
		seconds := r.s.seconds
		if c.name == "floor" {
			seconds = min(seconds, floorSeconds)
		}
		timing := []string{"--duration", fmt.Sprint(seconds), "--warmup", fmt.Sprint(warmup)}
		res, err := r.load(ctx, n, c, name, slices.Concat(flags, timing)...)
		if err != nil {
			return nil, err
		}
		r.reached[c.name+" "+name] = res.Delivered
		return []result{res}, nil
	}}
}

// floorSeconds is enough for the relay, which has no background work to average over.
const floorSeconds = 1.5

func preset(name string) scenario { return timed(name, "--preset", name) }

var errNativeOnly = errors.New("this scenario does not support containers: set ENGINE=native")

func overTLS(ctx context.Context, r *round, n node, c column) ([]result, error) {
	process, ok := n.(*native)
	if !ok {
		return nil, errNativeOnly
	}
	c.scheme = "amqps"
	return timed("tls", "--persistent", "--ca-file", filepath.Join(process.dir, certificateFile)).run(ctx, r, n, c)
}
