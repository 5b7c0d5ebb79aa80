package main

import (
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// traces profiles this process during a load, and returns the output of pprof -traces.
func (s subject) traces(load func() error) ([]byte, error) {
	dir, err := os.MkdirTemp("", "firemq-shares-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	profile := filepath.Join(dir, "cpu.pprof")
	if err := cpuProfile(profile, load); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(s.ctx, "go", "tool", "pprof", "-traces", profile).Output()
	if err != nil {
		return nil, fmt.Errorf("go tool pprof: %w", err)
	}
	return out, nil
}

// samples yields each stack of pprof -traces, with the leaf first, and its CPU time.
func samples(traces []byte) iter.Seq2[[]string, time.Duration] {
	return func(yield func([]string, time.Duration) bool) {
		for block := range strings.SplitSeq(string(traces), "\n----") {
			var stack []string
			var took time.Duration
			for line := range strings.Lines(block) {
				words := strings.Fields(line)
				if len(words) == 0 {
					continue
				}
				if d, err := time.ParseDuration(words[0]); err == nil && len(words) > 1 {
					took, stack = d, []string{words[1]}
				} else if stack != nil {
					stack = append(stack, words[0])
				}
			}
			if stack != nil && !yield(stack, took) {
				return
			}
		}
	}
}
