package manual

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// Each page starts with a new broker, as a reader would.
func TestCommandsPrintWhatThePagesShow(t *testing.T) {
	type part struct{ from, to string }
	for page, p := range map[string]part{
		"README.md":           {},
		"docs/cli.md":         {},
		"docs/concepts.md":    {},
		"docs/exchanges.md":   {},
		"docs/kafka.md":       {"## Topics", "## Consumer groups"},
		"docs/policies.md":    {},
		"docs/queues.md":      {},
		"docs/streams.md":     {"", "## Consuming"},
		"docs/previews.md":    {"", "The broker runs"},
		"docs/rabbitmqctl.md": {},
		"docs/retries.md":     {},
		"docs/sharing.md":     {"", "## See the usage"},
		"docs/trash.md":       {},
		"docs/tutorials.md":   {"## 3. Publish/subscribe", "## 6. RPC"},
		"docs/undo.md":        {},
		"docs/upgrading.md":   {},
		"docs/work-queues.md": {"", "## Find a blocked group"},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, brokertest.Options{Data: t.TempDir()})
			b.RunManual(t, t.TempDir(), brokertest.ManualSteps(t, page, p.from, p.to))
		})
	}
}
