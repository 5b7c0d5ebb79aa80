package brokertest

import (
	"net"
	"regexp"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// AwaitLog waits until the output of the process matches a regular expression, and returns the
// match and its groups.
func (p *Process) AwaitLog(t testing.TB, pattern string) []string {
	t.Helper()
	expression := regexp.MustCompile(pattern)
	output, err := p.AwaitOutput(must.Timeout, expression.MatchString)
	if err != nil {
		t.Fatalf("wait for the log line %q: %v", pattern, err)
	}
	return expression.FindStringSubmatch(output)
}

// AwaitListener waits until another program accepts connections on a TCP address.
func AwaitListener(t testing.TB, address string) {
	t.Helper()
	must.Eventually(t, "a listener on "+address, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
}
