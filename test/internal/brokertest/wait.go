package brokertest

import (
	"regexp"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/must"
)

// AwaitLog waits until the output of the process matches a regular expression.
func (p *Process) AwaitLog(t testing.TB, pattern string) {
	t.Helper()
	_, err := p.awaitOutput(must.Timeout, regexp.MustCompile(pattern).MatchString)
	if err != nil {
		t.Fatalf("wait for the log line %q: %v", pattern, err)
	}
}

// Eventually polls ok every few milliseconds until it is true, and fails the test with what when
// it is not within the limit. It is for conditions of another process; inside one use a signal.
func Eventually(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	deadline := time.NewTimer(limit)
	defer deadline.Stop()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("not within %s: %s", limit, what)
		}
	}
}
