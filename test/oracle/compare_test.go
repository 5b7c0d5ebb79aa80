package oracle

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/broker/policy"
)

// How long two brokers that differ after a fence have to agree yet: long enough for a machine under
// load, and a short while where they are expected to differ.
const (
	grace      = 10 * time.Second
	shortGrace = 200 * time.Millisecond
)

// result is what became of a script: the steps and, behind each, what came from the two brokers.
type result struct {
	rabbit, fire []string

	// took has the duration of each step, up to the first step after which the brokers differ.
	took []time.Duration
}

func (r *result) same() bool { return slices.Equal(r.rabbit, r.fire) }

// run plays a script to two brokers in step, in the given vhosts. It gives up waiting for them to agree
// once they have not for the time of grace.
func run(sc *script, rabbit, fire side, rabbitVHost, fireVHost string, grace time.Duration) (*result, error) {
	sides := [2]*player{newPlayer(rabbit, rabbitVHost, sc), newPlayer(fire, fireVHost, sc)}
	each := func(f func(p *player) error) error {
		var errs [2]error
		var wg sync.WaitGroup
		for i, p := range sides {
			wg.Go(func() { errs[i] = f(p) })
		}
		wg.Wait()
		if errs[0] != nil {
			return fmt.Errorf("RabbitMQ: %w", errs[0])
		}
		if errs[1] != nil {
			return fmt.Errorf("FireMQ: %w", errs[1])
		}
		return nil
	}
	r := new(result)
	parted := false
	err := each((*player).keepCanary)
	if err != nil {
		return nil, err
	}
	for i := range sc.steps {
		s := &sc.steps[i]
		if s.op == "restart" {
			sc.awaitRestart(s.arg)
		}
		began := time.Now()
		measure := func() {
			if !parted {
				r.took = append(r.took[:i], time.Since(began))
			}
		}
		err = each(func(p *player) error { return p.play(s) })
		measure()
		if err != nil {
			err = fmt.Errorf("%s: %w", s.src, err)
			break
		}
		r.rabbit = append(r.rabbit, "> "+s.src)
		r.fire = append(r.fire, "> "+s.src)
		if !s.fence {
			continue
		}
		each(func(p *player) error { p.settle(); return nil })
		measure()
		if sc.random && slices.ContainsFunc(sides[0].peek(), isCommitToDeletedQueue) {
			break
		}
		if !parted {
			parted = !agree(sides, grace)
			measure() // a wait that ended in a difference is its effect, and does not count
		}
		for i, lines := range []*[]string{&r.rabbit, &r.fire} {
			for _, line := range sides[i].take() {
				*lines = append(*lines, strings.Split(line, "\n")...)
			}
		}
	}
	if e := each((*player).end); err == nil {
		err = e
	}
	return r, err
}

// isCommitToDeletedQueue recognises a known difference that the generator cannot avoid, because it
// does not track auto-delete queues. The brokers' states diverge there, so a random script ends.
func isCommitToDeletedQueue(line string) bool {
	return strings.Contains(line, "RESOURCE_ERROR - failed to deliver message: {not_found,")
}

// agree waits until both players received the same; false after grace.
func agree(sides [2]*player, grace time.Duration) bool {
	deadline := time.NewTimer(grace)
	defer deadline.Stop()
	for {
		var change [2]chan struct{}
		for i, p := range sides {
			p.mu.Lock()
			change[i] = p.change
			p.mu.Unlock()
		}
		if slices.Equal(sides[0].peek(), sides[1].peek()) {
			return true
		}
		select {
		case <-change[0]:
		case <-change[1]:
		case <-deadline.C:
			return false
		}
	}
}

// diff lists what two results do not share: "- " is RabbitMQ's line, "+ " FireMQ's. A step stands
// before its lines.
func (r *result) diff() (lines []string) {
	a, b := r.rabbit, r.fire
	// The length of the longest common subsequence of a[i:] and b[j:].
	common := make([][]int, len(a)+1)
	for i := range common {
		common[i] = make([]int, len(b)+1)
	}
	for i := len(a) - 1; i >= 0; i-- {
		for j := len(b) - 1; j >= 0; j-- {
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			} else {
				common[i][j] = max(common[i+1][j], common[i][j+1])
			}
		}
	}
	step, shown := "", false
	show := func(sign, line string) {
		if !shown {
			lines = append(lines, step)
			shown = true
		}
		lines = append(lines, sign+" "+line)
	}
	for i, j := 0, 0; i < len(a) || j < len(b); {
		switch {
		case i < len(a) && j < len(b) && a[i] == b[j]:
			if strings.HasPrefix(a[i], "> ") {
				step, shown = a[i], false
			}
			i, j = i+1, j+1
		case j == len(b) || i < len(a) && common[i+1][j] >= common[i][j+1]:
			show("-", a[i])
			i++
		default:
			show("+", b[j])
			j++
		}
	}
	return lines
}

// difference is one entry of testdata/differences.txt.
type difference struct {
	name   string
	reason []string // its lines, behind "# "
	diff   []string
}

const differencesFile = "differences.txt"

const differencesHead = `# Known differences between FireMQ and RabbitMQ %s. Each entry has the script's name, the reason,
# and the lines that differ: "- " is RabbitMQ's response and "+ " is FireMQ's. The test fails on an
# unlisted difference and on a listed difference that no longer occurs.
# "go test -C test ./oracle -run TestCases -rewrite" regenerates the lines and keeps the reasons.
`

// inheritedDifferences returns those of RabbitMQ 4.2 if the series is a later one.
func inheritedDifferences(t *testing.T) []*difference {
	if series == policy.RabbitMQ42 {
		return nil
	}
	return readDifferences(t, filepath.Join("testdata", differencesFile))
}

func (d *difference) sameName(other *difference) bool { return d.name == other.name }

// loadDifferences applies the series' file. An entry without lines cancels an inherited one.
func loadDifferences(t *testing.T) []*difference {
	t.Helper()
	own := readDifferences(t, seriesFile(differencesFile))
	inherited := slices.DeleteFunc(inheritedDifferences(t), func(d *difference) bool { return slices.ContainsFunc(own, d.sameName) })
	return append(inherited, slices.DeleteFunc(own, func(d *difference) bool { return len(d.diff) == 0 })...)
}

func readDifferences(t *testing.T, file string) (all []*difference) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(content), "\n") {
		if name, ok := strings.CutPrefix(line, "== "); ok {
			all = append(all, &difference{name: name})
			continue
		}
		if len(all) == 0 || line == "" {
			continue
		}
		d := all[len(all)-1]
		if reason, ok := strings.CutPrefix(line, "# "); ok {
			d.reason = append(d.reason, reason)
		} else {
			d.diff = append(d.diff, line)
		}
	}
	return all
}

func saveDifferences(all, inherited []*difference) error {
	for _, d := range inherited {
		i := slices.IndexFunc(all, d.sameName)
		if i < 0 {
			all = append(all, &difference{name: d.name, reason: []string{"The brokers agree."}})
		} else if slices.Equal(all[i].diff, d.diff) {
			all = slices.Delete(all, i, i+1)
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, differencesHead, series)
	for _, d := range all {
		fmt.Fprintf(&b, "\n== %s\n", d.name)
		for _, line := range d.reason {
			fmt.Fprintf(&b, "# %s\n", line)
		}
		for _, line := range d.diff {
			b.WriteString(line + "\n")
		}
	}
	return os.WriteFile(seriesFile(differencesFile), []byte(b.String()), 0o644)
}
