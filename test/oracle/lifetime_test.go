package oracle

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// maxRepeats limits how often a case is repeated because its run was too slow to be valid.
const maxRepeats = 2

// shortLifetime matches a TTL or an expiry of less than ten seconds, in milliseconds.
var shortLifetime = regexp.MustCompile(`(?:expiration="|(?:ttl|expires)=[A-Za-z])([1-9]\d{0,3})\b`)

// overrun describes consecutive steps that the script expects to fit within one of its lifetimes,
// and that took longer. Such a run is invalid, because something may have expired early on one
// broker. It returns "" for a valid run, and for a script with a restart, which cannot be repeated.
func (s *script) overrun(took []time.Duration) string {
	if s.restarts() != "" {
		return ""
	}
	// An await that ends the run has timed out. Slowness does not explain a missing event.
	if n := len(took); n > 0 && took[n-1] >= awaitLimit {
		if op := s.steps[n-1].op; op == "await" || op == "until" {
			took = took[:n-1]
		}
	}
	for set := range took {
		for _, match := range shortLifetime.FindAllStringSubmatch(s.steps[set].src, -1) {
			ms, _ := strconv.Atoi(match[1])
			lifetime := time.Duration(ms) * time.Millisecond
			// Any later step can start the lifetime again, by a publish or by using the queue.
			for first := set; first < len(took); first++ {
				measured := s.measuredWithin(lifetime, first, took)
				if measured >= lifetime {
					return fmt.Sprintf("the steps from %q took %s, longer than the lifetime of %s",
						s.steps[first].src, measured, lifetime)
				}
			}
		}
	}
	return ""
}

// measuredWithin adds up the steps from first on, until the script's pauses let the lifetime pass.
func (s *script) measuredWithin(lifetime time.Duration, first int, took []time.Duration) time.Duration {
	var paused, measured time.Duration
	for i := first; i < len(took); i++ {
		if s.steps[i].op == "quiet" {
			pause, _ := time.ParseDuration(s.steps[i].arg)
			paused += pause
		}
		if paused >= lifetime {
			break
		}
		measured += took[i]
	}
	return measured
}

func TestOnlySlowRunsAreRepeated(t *testing.T) {
	const (
		ms      = time.Millisecond
		publish = `1 publish routing-key="q" "1" expiration="300"`
		get     = `1 basic.get queue="q"`
	)
	for name, c := range map[string]struct {
		lines  []string
		took   []time.Duration
		repeat bool
	}{
		"fast":                  {[]string{publish, get}, []time.Duration{ms, ms}, false},
		"slow":                  {[]string{publish, get}, []time.Duration{200 * ms, 200 * ms}, true},
		"no lifetime":           {[]string{get}, []time.Duration{time.Minute}, false},
		"slow before it is set": {[]string{get, publish}, []time.Duration{time.Minute, ms}, false},
		"intended expiry":       {[]string{publish, "quiet 400ms", get}, []time.Duration{ms, 401 * ms, ms}, false},
		"pause overshoots":      {[]string{publish, "quiet 200ms", get}, []time.Duration{ms, 350 * ms, ms}, true},
		"slow renewal":          {[]string{`1 queue.declare queue="q" arguments={x-expires=I1000}`, "quiet 600ms", get}, []time.Duration{ms, 600 * ms, 500 * ms}, true},
		"never expires":         {[]string{publish, `await a "x"`}, []time.Duration{ms, awaitLimit}, false},
	} {
		var s script
		for _, line := range c.lines {
			step, err := parseStep(line)
			if err != nil {
				t.Fatal(err)
			}
			s.steps = append(s.steps, step)
		}
		if got := s.overrun(c.took); (got != "") != c.repeat {
			t.Errorf("%s: overrun %q, want a repeat: %t", name, got, c.repeat)
		}
	}
}
