package manual

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// Each page starts with a new broker, as a reader would.
func TestCommandsPrintWhatThePagesShow(t *testing.T) {
	type part struct{ from, to string }
	for page, p := range map[string]part{
		"README.md":         {},
		"docs/cli.md":       {},
		"docs/concepts.md":  {},
		"docs/exchanges.md": {},
		"docs/kafka.md":     {"## Topics", "## Consumer groups"},
		"docs/policies.md":  {},
		"docs/queues.md":    {},
		"docs/streams.md":   {"", "## Consuming"},
		"docs/trash.md":     {},
		"docs/undo.md":      {},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, brokertest.Options{Data: t.TempDir()})
			b.RunManual(t, t.TempDir(), brokertest.ManualSteps(t, page, p.from, p.to))
		})
	}
}
