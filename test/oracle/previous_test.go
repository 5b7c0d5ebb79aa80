package oracle

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/previous"
)

// TestPreviousScripts plays random scripts with the previous release in the place of RabbitMQ.
func TestPreviousScripts(t *testing.T) {
	previous.Compare(t, "scripts", 200, func(options previous.Sides) previous.Player {
		var pair [2]side
		for i, o := range options {
			o.Data = t.TempDir()
			b := brokertest.Start(t, o)
			process := &fireProcess{rabbit{amqp: b.Addr("amqp"), http: b.Addr("http")}}
			must.Succeed(t, process.prepare())
			pair[i] = process
		}
		return func(seed uint64) *previous.Difference {
			sc := generateUntimed(seed)
			r, err := run(sc, pair[0], pair[1], vhost(0), vhost(0), grace)
			if err != nil {
				t.Fatalf("seed %d: %v\n%s", seed, err, sc)
			}
			if r.same() {
				return nil
			}
			return &previous.Difference{Text: strings.Join(r.diff(), "\n"), Shrink: func() string {
				short, r := shrink(pair[0], pair[1], sc, r, 0)
				return short.String() + "\n" + strings.Join(r.diff(), "\n")
			}}
		}
	})
}

// generateUntimed skips the scripts that wait for a timer, which can be late on a busy machine.
func generateUntimed(seed uint64) *script {
	for ; ; seed += 1 << 32 {
		sc := generate(seed)
		if !slices.ContainsFunc(sc.steps, func(s step) bool { return s.op == "quiet" }) {
			return sc
		}
	}
}
