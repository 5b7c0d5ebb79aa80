package server

import (
	"testing"
	"time"
)

func init() {
	samples["commit-backlog"] = sampleSet{
		good: []sample{{"0", ""}, {"50ms", ""}},
		bad:  []sample{{"1m", "between 1ms and 10s"}, {"on", "expected auto"}},
	}
}

func TestCommitBacklogSetting(t *testing.T) {
	for value, want := range map[string]time.Duration{"0": -1, "auto": 10 * time.Millisecond, "2ms": 2 * time.Millisecond} {
		c := mustResolve(t, Sources{Flags: map[string]string{"commit-backlog": value}})
		if got := c.Options.commitBacklog(); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
	}
}

func TestAutomaticDurationsAcceptAnUnquotedZero(t *testing.T) {
	if err := CheckFile(settingsFile(t, "[storage]", "commit_backlog = 0", "[trash]", "keep = 0")); err != nil {
		t.Error(err)
	}
}
