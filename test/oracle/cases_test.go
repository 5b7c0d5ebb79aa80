package oracle

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// minCases guards against cases that get lost, in a file that isn't read any more for example.
const minCases = 250

// TestCases plays every written case and compares the brokers' answers with each other, and where
// they differ with testdata/differences.txt.
func TestCases(t *testing.T) {
	scripts := loadScripts(t)
	if len(scripts) < minCases {
		t.Errorf("%d cases, want %d at least", len(scripts), minCases)
	}
	differences := loadDifferences(t)
	known := make(map[string]*difference)
	for _, d := range differences {
		if known[d.name] != nil {
			t.Errorf("differences.txt lists %q twice", d.name)
		}
		if len(d.reason) == 0 {
			t.Errorf("differences.txt gives no reason for %q", d.name)
		}
		known[d.name] = d
		if !slices.ContainsFunc(scripts, func(s *script) bool { return s.name == d.name }) {
			t.Errorf("differences.txt lists %q, which is no case", d.name)
		}
	}
	b := both(t)
	var mu sync.Mutex
	found := make(map[string][]string) // guarded by mu
	play := func(t *testing.T, sc *script, fire side, worker int) {
		d := known[sc.name]
		wait := grace
		if (d != nil || *rewriteFlag) && sc.restarts() == "" { // a restart script cannot be retried
			wait = shortGrace
		}
		r, err := run(sc, b.rabbit, fire, vhost(worker), vhost(worker), wait)
		if err == nil && d != nil && wait != grace && !slices.Equal(d.diff, r.diff()) && !*rewriteFlag {
			r, err = run(sc, b.rabbit, fire, vhost(worker), vhost(worker), grace) // the short while was too short
		}
		for repeat := 1; repeat <= maxRepeats && d == nil && r != nil && (err != nil || !r.same()); repeat++ {
			overrun := sc.overrun(r.took)
			if overrun == "" {
				break
			}
			t.Logf("repeat %d of %d: %s; error: %v; difference:\n%s",
				repeat, maxRepeats, overrun, err, strings.Join(r.diff(), "\n"))
			r, err = run(sc, b.rabbit, fire, vhost(worker), vhost(worker), grace)
		}
		if err != nil {
			t.Fatal(err)
		}
		if *verboseFlag {
			t.Log("\n" + strings.Join(r.rabbit, "\n"))
		}
		diff := r.diff()
		mu.Lock()
		found[sc.name] = diff
		mu.Unlock()
		if !*rewriteFlag {
			r.expect(t, d)
		}
	}
	// Many cases wait for a broker's clock, so that more of them run at a time than t.Parallel would let.
	work := make(chan *script)
	var wg sync.WaitGroup
	for worker := range workers {
		wg.Go(func() {
			for sc := range work {
				t.Run(sc.name, func(t *testing.T) { play(t, sc, b.fire, worker) })
			}
		})
	}
	for _, sc := range scripts {
		if sc.restarts() == "" {
			work <- sc
		}
	}
	close(work)
	wg.Wait()
	for _, batch := range restartBatches(scripts) {
		playBatch(t, b.rabbit, batch, play)
	}
	if !*rewriteFlag {
		return
	}
	// A run of some cases leaves the entries of the others as they are.
	var kept []*difference
	for _, sc := range scripts {
		diff, ran := found[sc.name]
		d := known[sc.name]
		switch {
		case !ran && d != nil:
			kept = append(kept, d)
		case len(diff) > 0:
			n := &difference{name: sc.name, diff: diff}
			if d != nil {
				n.reason = d.reason
			}
			kept = append(kept, n)
		}
	}
	if err := saveDifferences(kept, inheritedDifferences(t)); err != nil {
		t.Fatal(err)
	}
}

// expect fails unless the brokers differ exactly as listed. d is nil if they must agree.
func (r *result) expect(t *testing.T, d *difference) {
	t.Helper()
	diff := r.diff()
	switch {
	case d == nil && len(diff) > 0:
		t.Errorf("the brokers differ (-RabbitMQ +FireMQ):\n%s\nof\n%s", strings.Join(diff, "\n"), strings.Join(r.rabbit, "\n"))
	case d != nil && len(diff) == 0:
		t.Error("the brokers agree: remove the case from differences.txt")
	case d != nil && !slices.Equal(d.diff, diff):
		t.Errorf("the brokers differ otherwise than listed (-RabbitMQ +FireMQ):\n%s\nlisted\n%s",
			strings.Join(diff, "\n"), strings.Join(d.diff, "\n"))
	}
}
