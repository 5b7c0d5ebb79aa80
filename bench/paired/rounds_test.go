//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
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
