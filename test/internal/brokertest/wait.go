package brokertest

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/must"
)

// AwaitLog waits until the output of the process matches a regular expression, and returns the
// match and its groups.
func (p *Process) AwaitLog(t testing.TB, pattern string) []string {
	t.Helper()
	expression := regexp.MustCompile(pattern)
	output, err := p.awaitOutput(must.Timeout, expression.MatchString)
	if err != nil {
		t.Fatalf("wait for the log line %q: %v", pattern, err)
	}
	return expression.FindStringSubmatch(output)
}

// AwaitListener waits until another program accepts connections on a TCP address.
func AwaitListener(t testing.TB, address string) {
	t.Helper()
	Eventually(t, must.Timeout, "a listener on "+address, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
}

// Eventually polls ok every few milliseconds until it is true, and fails the test with what when
// it is not within the limit. It is for conditions of another process; inside one use a signal.
func Eventually(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	unmet := errors.New(what)
	must.Succeed(t, Poll(5*time.Millisecond, limit, func() error {
		if ok() {
			return nil
		}
		return unmet
	}))
}

// Poll calls check once per interval until it returns nil. After the limit it returns the last error.
func Poll(interval, limit time.Duration, check func() error) error {
	deadline := time.Now().Add(limit)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		expired := time.Now().After(deadline) // first, so that a pause of this process gets another check
		err := check()
		if err == nil {
			return nil
		}
		if expired {
			return fmt.Errorf("not within %s: %w", limit, err)
		}
		<-ticker.C
	}
}
