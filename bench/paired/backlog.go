//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	mebibyte  = 1 << 20
	volumeMiB = 4096
	allCases  = "all"
)

// backlogCase is one workload on a new broker with new volumes.
type backlogCase struct {
	name, title string
	*workload
	backlog int // MiB of published bodies that stay in the queues, at scale 1
	queues  int // that receive the backlog in turn; 0 means 1

	optional                   bool // runs only when named
	settled                    bool // the quiet period precedes the drain
	priorities, delays, fanout bool
}

var backlogCases = []backlogCase{
	{name: "cold-mixed", title: "Drain one of 50 interleaved queues, cold", workload: coldDrain, backlog: 300, queues: 50},
	{name: "cold-settled", title: "Drain one of 50 after a quiet period, cold", workload: coldDrain, backlog: 300, queues: 50, settled: true},
	{name: "cold-single", title: "Drain a single queue, cold", workload: coldDrain, backlog: 300},
	{name: "steady", title: "Messages are consumed at once", workload: steadyTraffic},
	{name: "steady-16k", title: "Messages of 16 KiB are consumed at once", workload: largeTraffic},
	{name: "beside-backlog", title: "Messages are consumed beside an idle queue", workload: steadyTraffic, backlog: 500},
	{name: "growing", title: "A queue grows without consumers", workload: growingQueue, backlog: 600},
	{name: "full-disk", title: "Traffic passes an idle queue that fills the disk", workload: fullDisk},

	{name: "many-queues", title: "Drain one of 1,000 after a quiet period, cold", workload: coldDrain, backlog: 300, queues: 1000, settled: true, optional: true},
	{name: "priorities", title: "Drain a queue with random priorities, cold", workload: coldDrain, backlog: 300, priorities: true, optional: true},
	{name: "delays", title: "Drain a queue with random delays, cold", workload: coldDrain, backlog: 300, delays: true, optional: true},
	{name: "fanout", title: "Drain one of 4 queues of a fanout, cold", workload: coldDrain, backlog: 300, queues: 4, fanout: true, optional: true},
	{name: "trickle", title: "One message in 50 stays in an idle queue", workload: trickleTraffic, backlog: 60, optional: true},
}

func findBacklogCases(names []string) ([]backlogCase, error) {
	for _, name := range names {
		if name != allCases && !slices.ContainsFunc(backlogCases, func(c backlogCase) bool { return c.name == name }) {
			return nil, fmt.Errorf("unknown backlog case %q; -help lists the cases, and flags must precede them", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(backlogCases), func(c backlogCase) bool {
		if len(names) == 0 {
			return c.optional
		}
		return !slices.Contains(names, c.name) && !slices.Contains(names, allCases)
	}), nil
}

func describeBacklogCases() string {
	var text strings.Builder
	text.WriteString("Backlog cases (\"all\" selects every case):\n")
	for _, c := range backlogCases {
		if c.optional {
			c.title += " (not by default)"
		}
		fmt.Fprintf(&text, "  %-15s %s\n", c.name, c.title)
	}
	return text.String()
}

// measureBacklogs continues after a case that fails, and returns the samples of the complete cases.
// It prints only while nothing is mounted, because a closed pipe ends the process.
func (s *settings) measureBacklogs(ctx context.Context, names []string) (all backlogResults, err error) {
	selected, err := findBacklogCases(names)
	if err != nil {
		return nil, err
	}
	if err := s.prepareVolumes(); err != nil {
		return nil, err
	}
	fmt.Fprint(s.out, backlogHeading())
	var errs []error
	for _, c := range selected {
		samples, err := measureRounds(ctx, s, func(name string, _ int) ([]backlogSample, error) {
			return s.takeBacklogTurn(ctx, c, name)
		})
		if err == nil {
			all = append(all, samples...)
			continue
		}
		errs = append(errs, fmt.Errorf("%s: %w", c.name, err))
		if ctx.Err() != nil {
			break
		}
	}
	if s.rounds > 1 && len(all) > 0 {
		fmt.Fprintf(s.out, "\nMedians of %d rounds:\n%s", s.rounds, all.table())
	}
	return all, errors.Join(errs...)
}

// takeBacklogTurn prints one line. It returns no sample for a case that the broker skips.
func (s *settings) takeBacklogTurn(ctx context.Context, c backlogCase, name string) ([]backlogSample, error) {
	if reason := s.skipReason(c, name); reason != "" {
		fmt.Fprintf(s.out, backlogFormat, c.name, name, "skipped: "+reason)
		return nil, nil
	}
	sample, err := s.runBacklogCase(ctx, c, name, s.volumesFor(c))
	if ctx.Err() != nil {
		return nil, err // an interrupted turn has not failed
	}
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), "\n")
		fmt.Fprintf(s.out, backlogFormat, c.name, name, "failed: "+cause)
		return nil, err
	}
	fmt.Fprintf(s.out, backlogFormat, c.name, name, sample.summarize(c))
	return []backlogSample{sample}, nil
}

// prepareVolumes precedes runs on volumes, in which all processes share all cores.
func (s *settings) prepareVolumes() error {
	s.brokerCores = allCores
	return s.checkStorage()
}

func (s *settings) checkStorage() (err error) {
	if s.userDir == "" {
		if os.Geteuid() != 0 {
			return errors.New("mounting a simulated volume needs root: run as root, or measure a real disk with -dir DIRECTORY")
		}
		return nil
	}
	if s.userDir, err = filepath.Abs(s.userDir); err == nil {
		_, err = readDevice(s.userDir)
	}
	return err
}

func (s *settings) skipReason(c backlogCase, broker string) string {
	switch {
	case c.workload == fullDisk && s.userDir != "":
		return "this case would fill the disk of -dir"
	case c.delays && !s.isFireMQ(broker):
		return "x-delay needs FireMQ"
	}
	return ""
}

// volumesFor leaves room for logs and for a copy of the backlog, unless the case fills the disk.
func (s *settings) volumesFor(c backlogCase) *volumes {
	if c.workload == fullDisk {
		const minMiB = 512 // an empty broker must fit
		return &volumes{size: int64(max(minMiB, s.scaledCount(volumeMiB))) * mebibyte}
	}
	stored := s.scaledCount(c.backlog)
	if c.fanout {
		stored *= 2 // the volume then holds a copy for each queue
	}
	return s.cloudVolumes(max(volumeMiB, volumeMiB/2+stored*5/2))
}

// runBacklogCase closes the volumes.
func (s *settings) runBacklogCase(ctx context.Context, c backlogCase, name string, v *volumes) (_ backlogSample, err error) {
	defer func() { err = errors.Join(err, v.close()) }()
	b, err := s.startOn(ctx, name, v.provide)
	if err != nil {
		return backlogSample{}, err
	}
	defer b.stop()
	t := newBacklogTrial(ctx, s, b, c)
	err = t.execute()
	return t.sample, err
}
