//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// minPublishedRounds is the smallest number of rounds whose median omits an outlier.
const minPublishedRounds = 3

// longRounds returns the number of rounds for the mixed load and the backlogs, where a round takes half
// an hour or more. requested is 0 without the flag.
func longRounds(requested int, publish bool) (int, error) {
	if requested < 0 {
		return 0, errors.New("-rounds must be positive")
	}
	if !publish {
		return cmp.Or(requested, 1), nil
	}
	rounds := cmp.Or(requested, minPublishedRounds)
	if rounds < minPublishedRounds || rounds%2 == 0 {
		return 0, fmt.Errorf("-publish needs an odd number of -rounds, at least %d, so that each median is a measured value", minPublishedRounds)
	}
	return rounds, nil
}

// measureRounds is for loads whose turns each start a new broker. In each round, every broker takes one
// turn, in random order. The samples are returned in the order of s.brokers.
//
// A broker that fails gets no further turn and has no samples, because the median of its successful
// turns would favour it. The other brokers continue.
func measureRounds[S any](ctx context.Context, s *settings, turn func(broker string, round int) ([]S, error)) ([]S, error) {
	samples := make([][]S, len(s.brokers))
	errs := make([]error, len(s.brokers))
	for round := 1; round <= s.rounds; round++ {
		for _, i := range rand.Perm(len(s.brokers)) {
			if errs[i] != nil {
				continue
			}
			fresh, err := turn(s.brokers[i], round)
			if ctx.Err() != nil {
				return nil, errors.Join(context.Cause(ctx), err)
			}
			samples[i] = append(samples[i], fresh...)
			if err != nil {
				samples[i] = nil
				errs[i] = fmt.Errorf("on %s in round %d: %w", s.brokers[i], round, err)
			}
		}
	}
	return slices.Concat(samples...), errors.Join(errs...)
}

// describeRounds states the method of measureRounds, for describeMachine.
func (s *settings) describeRounds() string {
	if s.rounds == 1 {
		return "in one run"
	}
	return fmt.Sprintf("as the median of %d rounds", s.rounds)
}
