package broker

import "testing"

// BenchmarkMove moves 10,000 transient messages between two queues in each iteration.
func BenchmarkMove(b *testing.B) {
	const messages = 10_000
	c := connect(b, memoryBroker(b, Options{}))
	from, to := "a", "b"
	c.declare(QueueDeclare{Name: from})
	c.declare(QueueDeclare{Name: to})
	for range messages {
		c.publish("", from, "body")
	}
	c.end()
	b.ReportAllocs()
	for b.Loop() {
		if r := c.transfer(Transfer{Browse: Browse{Queue: from}, Deed: Move, To: to}); r.Done != messages {
			b.Fatalf("%+v", r)
		}
		from, to = to, from
	}
}
