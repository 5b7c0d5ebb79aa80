//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestRoundsOmitABrokerThatFails(t *testing.T) {
	s := &settings{brokers: []string{"a", "b", "c"}, rounds: 3}
	failure := errors.New("a delivery is missing")
	var rounds []int
	samples, err := measureRounds(t.Context(), s, func(broker string, round int) ([]string, error) {
		rounds = append(rounds, round)
		sample := []string{fmt.Sprint(broker, round)}
		if sample[0] == "b2" {
			return sample, failure
		}
		return sample, nil
	})
	if want := strings.Fields("a1 a2 a3 c1 c2 c3"); !slices.Equal(samples, want) {
		t.Errorf("samples %v, want %v", samples, want)
	}
	if want := []int{1, 1, 1, 2, 2, 2, 3, 3}; !slices.Equal(rounds, want) {
		t.Errorf("the turns were in the rounds %v, want %v", rounds, want)
	}
	if !errors.Is(err, failure) || !strings.Contains(err.Error(), "on b in round 2") {
		t.Errorf("error: %v", err)
	}
}

func TestInterruptedRoundsHaveNoSamples(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := &settings{brokers: []string{"a"}, rounds: 3}
	samples, err := measureRounds(ctx, s, func(_ string, round int) ([]int, error) {
		if round == 2 {
			cancel()
		}
		return []int{round}, nil
	})
	if samples != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("samples %v, error %v", samples, err)
	}
}

func TestOnlyMediansOfRepeatsArePublished(t *testing.T) {
	const refused = 0
	for _, c := range []struct {
		requested int
		publish   bool
		want      int
	}{
		{0, false, 1}, {1, false, 1}, {2, false, 2}, {-1, false, refused},
		{0, true, 3}, {5, true, 5}, {1, true, refused}, {4, true, refused},
	} {
		got, err := longRounds(c.requested, c.publish)
		if got != c.want || (err != nil) != (c.want == refused) {
			t.Errorf("%+v: %d rounds, error %v", c, got, err)
		}
	}
	for _, mode := range []string{"-mixed", "-backlog"} {
		err := run(t.Context(), []string{mode, "-publish", "-rounds", "1"}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), "odd number") {
			t.Errorf("%s: %v", mode, err)
		}
	}
}
