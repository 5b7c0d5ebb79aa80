//go:build linux

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/benchstats"
)

// coreSplit divides the cores between a broker and its clients.
type coreSplit struct {
	broker, clients []string
	shared          bool // no core remains, so the clients use those of the broker
}

// splitCores gives the broker 1, 2, 4 and more of the allowed cores, and finally all of them.
func splitCores(allowed *unix.CPUSet) (splits []coreSplit) {
	var cores []string
	for core := 0; len(cores) < allowed.Count(); core++ {
		if allowed.IsSet(core) {
			cores = append(cores, strconv.Itoa(core))
		}
	}
	for n := 1; n < len(cores); n *= 2 {
		splits = append(splits, coreSplit{broker: cores[:n], clients: cores[n:]})
	}
	return append(splits, coreSplit{broker: cores, clients: cores, shared: true})
}

const coresFormat = "%-12s %-14s %5v %12v %10s %11s %10s %8s\n"

// measureCores prints how the rate of each broker grows with its number of cores.
func (s *settings) measureCores(ctx context.Context) error {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return fmt.Errorf("read the CPU affinity: %w", err)
	}
	fmt.Fprintf(s.out, coresFormat, "load", "broker", "cores", "client cores", "msg/s", "speed-up", "busy cores", "p99 ms")
	for _, name := range s.brokers {
		if err := s.compareSplits(ctx, name, splitCores(&allowed)); err != nil {
			return err
		}
	}
	fmt.Fprintln(s.out, "\nspeed-up: the geometric mean of each round's rate relative to one core, ± two standard errors.")
	fmt.Fprintln(s.out, "shared: no core remains for the clients, so they take CPU time from the broker.")
	return nil
}

// compareSplits starts one broker per split, because a broker counts its cores when it starts.
func (s *settings) compareSplits(ctx context.Context, name string, splits []coreSplit) error {
	var brokers []*broker
	for _, split := range splits {
		s.brokerCores = strings.Join(split.broker, ",")
		s.clientCores = strings.Join(split.clients, ",")
		b, err := s.start(ctx, name)
		if err != nil {
			return fmt.Errorf("start %s: %w", name, err)
		}
		defer b.stop()
		if b.unpinned {
			return fmt.Errorf("cannot restrict the cores of %s: remove the suffix unpinned", name)
		}
		b.name += " on cores " + b.cores // samples are selected by name
		brokers = append(brokers, b)
	}
	for _, l := range s.loads {
		if !brokers[0].supports(l) {
			continue
		}
		samples, err := s.takeTurns(ctx, l, brokers)
		if err != nil {
			return err
		}
		for i, b := range brokers {
			clients := strconv.Itoa(len(splits[i].clients))
			if splits[i].shared {
				clients = "shared"
			}
			rates := values(samples, l.name, b.name, rate)
			var busy []float64
			for round, micros := range values(samples, l.name, b.name, cpu) {
				busy = append(busy, micros*rates[round]/1e6)
			}
			fmt.Fprintf(s.out, coresFormat, l.name, name, len(splits[i].broker), clients, number(benchstats.Median(rates), 3),
				ratio(samples, l.name, b.name, brokers[0].name, rate), number(benchstats.Median(busy), 2),
				number(benchstats.Median(values(samples, l.name, b.name, p99)), 3))
		}
	}
	return nil
}
