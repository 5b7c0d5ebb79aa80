package broker

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// A message that is retained after it has passed a deduplication exchange is routed again at its
// retry. It must not be a duplicate of itself, but a real duplicate still is one.
func TestRetriedMessageIsNoDuplicateOfItself(t *testing.T) {
	sources := map[string]func(*testNode) (exchange, key string){
		"dead letter": func(n *testNode) (string, string) {
			n.quorum("q", word("x-dead-letter-exchange", "unique"), word("x-dead-letter-strategy", "at-least-once"),
				word("x-overflow", "reject-publish"), number("x-message-ttl", 0))
			return "", "q"
		},
		"held message": func(n *testNode) (string, string) {
			n.declareDelayed(word("x-delayed-routing", "when-due"))
			n.ok(n.BindExchange("unique", "later", "", nil))
			return "later", ""
		},
	}
	for _, persistence := range []string{"memory", "disk"} {
		for name, declareSource := range sources {
			t.Run(name+" "+persistence, func(t *testing.T) {
				n := newTestNode(t)
				n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "unique", Type: "x-message-deduplication", Durable: true, Args: table.Table{
					number("x-cache-size", 10), word("x-cache-persistence", persistence),
				}}))
				n.classic("target", number("x-max-length", 1), word("x-overflow", "reject-publish"))
				n.ok(n.BindQueue("target", "unique", "", nil))
				n.put("target", "first")
				exchange, key := declareSource(n)
				send := func(exchange, key, body string, headers ...table.Field) {
					p := table.Properties{Has: table.HasHeaders, Headers: append(headers, word(dedup.DefaultHeader, "k"))}
					n.ok(n.ch.Publish(n.NewPublish(&p, exchange, key, []byte(body))))
					n.commit()
				}
				send(exchange, key, "retried", number("x-delay", 100))
				for range 3 {
					n.elapse(deadLetterRetryMillis)
					n.b.upkeep.work()
				}
				n.b.timers.stop() // a retry would refill the queue
				n.b.upkeep.work()
				n.b.reader.Wait()
				n.expect("target", "first")
				n.b.timers.start()
				n.awaitReady("target", 1)
				n.expect("target", "retried")
				send("unique", "", "duplicate")
				n.expect("target", "")
			})
		}
	}
}
