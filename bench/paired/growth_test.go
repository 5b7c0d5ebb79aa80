//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/tier"
)

func TestEveryGrowthCaseRuns(t *testing.T) {
	tier.Load(t)
	out, err := buildPaired(t)("-growth", "-brokers", "firemq", "-scale", "0.001", "-repeats", "1")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, f := range fixtures {
		for _, o := range f.operations {
			if !strings.Contains(out, "\n"+o.name+" ") {
				t.Errorf("no result for %s:\n%s", o.name, out)
			}
		}
	}
}

func TestFindFixtures(t *testing.T) {
	found, err := findFixtures([]string{"policy", "retained", "queue-page"})
	if err != nil || len(found) != 2 || len(found[0].operations) != 3 || len(found[1].operations) != 2 {
		t.Errorf("found %v: %v", found, err)
	}
	if _, err := findFixtures([]string{"policy", "polcy"}); err == nil || !strings.Contains(err.Error(), "polcy") {
		t.Errorf("an unknown case: %v", err)
	}
}
