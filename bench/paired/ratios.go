//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// ratioCase divides the figures of one broker by those of another, under one load.
type ratioCase struct {
	name, title  string
	load         string
	above, below string // broker names, in which BUILD stands for each of ratioBuilds
	figures      []metric
	timing
	volumeSpeed   int           // MiB/s; 0: the default
	volumeLatency time.Duration // 0: the default
	overConfirm   bool          // each latency is divided by the same percentile of the confirms
}

// timing is the length of a comparison.
type timing struct {
	rounds       int
	warmup, turn time.Duration
}

// ratioBuilds take their turns in the same rounds. The figures of the first are published.
var ratioBuilds = []string{"firemq", "base"}

// ratioCases on volumes are unpinned, because a node with one core has no parallel goroutines.
// Turns that saturate a cluster's volumes are long enough to include its writeback.
var ratioCases = []ratioCase{
	{
		name: "bulk", title: "Beside bulk publishers on a volume: this build / base", load: "beside-bulk",
		above: "BUILD-volume-unpinned", below: "base-volume-unpinned",
		figures: []metric{p99, rate}, timing: timing{4, time.Second, 2 * time.Second},
	},
	{
		name: "bulk-cluster", title: "Beside bulk publishers on three nodes with volumes: this build / base", load: "beside-bulk",
		above: "BUILD-cluster-volume-unpinned", below: "base-cluster-volume-unpinned",
		figures: []metric{p99, rate}, timing: timing{5, time.Second, 4 * time.Second},
	},
	{
		name: "commit-latency", title: "1,000/s on volumes with 4 ms per request: three nodes / one", load: "paced-1000",
		above: "BUILD-cluster-volume-unpinned", below: "BUILD-volume-unpinned", volumeLatency: 4 * time.Millisecond,
		figures: []metric{p50}, timing: timing{4, 3 * warmup, time.Second},
	},
	{
		name: "replication-cpu", title: "20 KB: three nodes / one", load: "20kb",
		above: "BUILD-cluster", below: "BUILD-quorum",
		figures: []metric{cpu}, timing: timing{7, warmup, time.Second},
	},
	{
		name: "follower-cpu", title: "40 queues, window 1: clients on a follower / on the leader", load: "pairs-40",
		above: "BUILD-follower", below: "BUILD-cluster",
		figures: []metric{cpu}, timing: timing{8, warmup, time.Second / 2},
	},
	{
		name: "replication-rate", title: "48 KB on volumes with 25 MiB/s and 5 ms per request: three nodes / one", load: "48kb",
		above: "BUILD-cluster-volume-unpinned", below: "BUILD-volume-unpinned",
		volumeSpeed: 25, volumeLatency: 5 * time.Millisecond, // on faster ones, two cores limit three nodes
		figures: []metric{rate}, timing: timing{4, 2 * time.Second, 4 * time.Second},
	},
	{
		name: "jetstream-cpu", title: "10 queues at 2,000/s on three nodes: JetStream with fsync / FireMQ", load: "paced-2000",
		above: "jetstream-cluster-fsync", below: "BUILD-cluster",
		figures: []metric{cpu}, timing: timing{5, 3 * warmup, time.Second},
	},
	{
		name: "lone-bulk-cpu", title: "One publisher of 300 kB messages on a volume: this build / base", load: "300kb",
		above: "BUILD-volume-unpinned", below: "base-volume-unpinned",
		figures: []metric{cpu, rate}, timing: timing{12, 3 * warmup, time.Second},
	},
	{
		name: "cluster-cpu", title: "Window 1 on three nodes: this build / base", load: "window-1",
		above: "BUILD-cluster", below: "base-cluster",
		figures: []metric{cpu}, timing: timing{16, warmup, time.Second / 2},
	},
	{
		name: "early-delivery", title: "Early delivery at 1,000/s on a volume: delivery / confirm", load: "paced-1000",
		above: "firemq-early-volume-unpinned", below: "firemq-early-volume-unpinned", overConfirm: true,
		figures: []metric{p50, p99}, timing: timing{6, 3 * warmup, time.Second},
	},
	{
		name: "early-cluster", title: "Early delivery at 1,000/s on three nodes with volumes: delivery / confirm", load: "paced-1000",
		above: "firemq-cluster-early-volume-unpinned", below: "firemq-cluster-early-volume-unpinned", overConfirm: true,
		figures: []metric{p50, p99}, timing: timing{6, 3 * warmup, time.Second},
	},
}

// divisor returns the metric of the broker below that divides the figure m.
func (c ratioCase) divisor(m metric) metric {
	if c.overConfirm {
		return map[metric]metric{p50: confirmP50, p99: confirmP99}[m]
	}
	return m
}

// covers reports whether the case has a ratio for the build. One without BUILD needs a feature that
// only the first build has.
func (c ratioCase) covers(build string) bool {
	return build == ratioBuilds[0] || strings.Contains(c.above+c.below, "BUILD")
}

func (c ratioCase) pair(build string) (above, below string) {
	return strings.Replace(c.above, "BUILD", build, 1), strings.Replace(c.below, "BUILD", build, 1)
}

func (c ratioCase) brokers() (names []string) {
	for _, build := range ratioBuilds {
		above, below := c.pair(build)
		for _, name := range []string{below, above} {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// findRatioCases returns the named cases, or all.
func findRatioCases(names []string) ([]ratioCase, error) {
	for _, name := range names {
		if !slices.ContainsFunc(ratioCases, func(c ratioCase) bool { return c.name == name }) {
			return nil, fmt.Errorf("unknown ratio case %q; -help lists the cases", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(ratioCases), func(c ratioCase) bool {
		return len(names) > 0 && !slices.Contains(names, c.name)
	}), nil
}

func describeRatioCases() string {
	var text strings.Builder
	text.WriteString("Ratio cases:\n")
	for _, c := range ratioCases {
		fmt.Fprintf(&text, "  %-18s %s\n", c.name, c.title)
	}
	return text.String()
}

// measureRatios continues after a case that fails, and returns the samples of the others. The
// fields of override that are not zero replace the timing of each case.
func (s *settings) measureRatios(ctx context.Context, names []string, override timing) (all ratioResults, err error) {
	cases, err := findRatioCases(names)
	if err != nil {
		return nil, err
	}
	if s.builds["base"] == nil {
		return nil, errors.New("the ratio cases need a base: run make benchmark NAME=ratios, or set BASE to a commit")
	}
	var errs []error
	for _, c := range cases {
		samples, err := s.runRatioCase(ctx, c, override)
		all = append(all, samples...)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", c.name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	fmt.Fprint(s.out, "\n", all.table(ratioBuilds))
	return all, errors.Join(errs...)
}

func (s *settings) runRatioCase(ctx context.Context, c ratioCase, override timing) (samples []sample, err error) {
	run := *s
	run.brokers = c.brokers()
	run.rounds = cmp.Or(override.rounds, c.rounds)
	run.warmup = cmp.Or(override.warmup, c.warmup)
	run.turn = cmp.Or(override.turn, c.turn)
	run.volumeSpeed = cmp.Or(s.volumeSpeed, c.volumeSpeed)
	run.volumeLatency = cmp.Or(s.volumeLatency, c.volumeLatency)
	if run.loads, err = findLoads([]string{c.load}); err != nil {
		return nil, err
	}
	samples, err = run.compare(ctx)
	for i := range samples {
		samples[i].load = c.name
	}
	return samples, err
}

// publishRatios replaces the rows of the cases that it completes.
func (s *settings) publishRatios(ctx context.Context, names []string, override timing) error {
	if s.userDir != "" {
		return errors.New("-publish measures the simulated volume, so it takes no -dir")
	}
	file := filepath.Join(resultsDir, ratiosFile)
	old, err := readOptionalSamples(file)
	if err != nil {
		return err
	}
	machine, err := s.describeMachine("in alternating rounds")
	if err != nil {
		return err
	}
	fresh, err := s.measureRatios(ctx, names, override)
	if len(fresh) == 0 {
		return err
	}
	machine, _, _ = strings.Cut(machine, "\n")
	machine += fmt.Sprintf(" The base was release %s.", s.release("base"))
	return errors.Join(
		err,
		writeSamples(file, replaceCases(old, fresh, func(s sample) string { return s.load })),
		updateOrigins(filepath.Join(resultsDir, ratiosMachineFile), fresh.cases(), machine),
		rewriteDocuments("."))
}
