package oracle

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// TestRandomRestarts plays random scripts that share one kill and one clean restart. They are not
// shrunk, because each attempt would restart RabbitMQ.
func TestRandomRestarts(t *testing.T) {
	b := both(t)
	for _, batch := range restartBatches(randomRestarts(t, 2*workers, "kill", "clean")) {
		playBatch(t, b.rabbit, batch, func(t *testing.T, sc *script, fire side, worker int) {
			r := must.Get(run(sc, b.rabbit, fire, vhost(worker), vhost(worker), grace))(t)
			removeInheritedCounts(r.rabbit)
			r.expect(t, nil)
		})
	}
}

func randomRestarts(t *testing.T, count uint64, modes ...string) (scripts []*script) {
	first, seeds := seeded.Range(t, count, count)
	for i := range seeds {
		scripts = append(scripts, generateRestarts(first+i, modes...))
	}
	return scripts
}

// library has the flags and properties that a client library sends if the application gives none.
// No library sets a delivery mode or mandatory.
type library struct{ exchange, queue, serverNamed, properties string }

var libraries = []library{
	{}, // pika
	{exchange: "durable", queue: "durable", serverNamed: "durable", properties: "headers={}"}, // amqplib
	{serverNamed: "exclusive auto-delete"},                                                    // the Java client, which has no defaults for a named queue
}

// restartGenerator mixes the libraries' defaults with durable queues and persistent messages. It
// awaits each confirm and consumes only after the last restart, so that a kill has one result.
type restartGenerator struct {
	generator
	declareExchange [exchanges]string
	bindings        []string // with a %s for "bind" or "unbind"
	serverNamed     int      // the number of such queues so far
}

func generateRestarts(seed uint64, modes ...string) *script {
	g := &restartGenerator{generator: generator{Rand: rand.New(rand.NewPCG(seed, 0))}}
	for i := range exchanges {
		g.newExchange(i)
	}
	// Only the first queue has dead letters. It is classic, because a fence does not wait for those
	// of a quorum queue on another node.
	g.declare = [queues]string{
		`durable arguments={x-dead-letter-exchange=S"e0"}`,
		`durable arguments={x-queue-type=S"quorum"}`,
		g.library().queue,
		g.library().queue,
	}
	g.connect()
	g.add("quiet 3s") // RabbitMQ does not recover a quorum queue that was declared just before a kill
	for range 4 {
		g.newBinding()
	}
	for _, mode := range modes {
		for range 12 {
			g.change()
		}
		g.add("restart %s", mode)
		g.add("topology")
		g.connect()
	}
	for i := range exchanges {
		g.publishTo(i)
	}
	g.add(`1 basic.get queue="q0"`)
	g.add("1 basic.reject delivery-tag=$0")
	for i := range queues {
		g.add(`%d basic.consume queue="q%d" consumer-tag="t" no-ack`, 3+i, i)
	}
	for i := range g.serverNamed {
		g.add(`1 queue.delete queue="$gen%d"`, i+1)
	}
	return g.script(seed)
}

func (g *restartGenerator) library() library { return libraries[g.IntN(len(libraries))] }

// connect repeats all declarations of queues and some of exchanges, but no binding.
func (g *restartGenerator) connect() {
	g.add("2 confirm.select")
	for i, flags := range g.declare {
		// The response would have a message count, which is too low while a quorum queue recovers.
		g.add(`1 queue.declare queue="q%d" no-wait %s`, i, flags)
		g.confirmed(fmt.Sprintf(`routing-key="q%d"`, i))
	}
	for _, line := range g.declareExchange {
		if g.chance(2) {
			g.add("%s", line)
		}
	}
}

func (g *restartGenerator) newExchange(i int) {
	line := fmt.Sprintf(`1 exchange.declare exchange="e%d" type=%q %s`, i, g.one("direct", "fanout", "topic"), g.library().exchange)
	if g.chance(3) {
		line += fmt.Sprintf(` arguments={alternate-exchange=S"e%d"}`, g.IntN(exchanges))
	}
	g.declareExchange[i] = line
	g.add("%s", line)
}

func (g *restartGenerator) newBinding() {
	line := fmt.Sprintf(`1 queue.%%s queue="q%d" exchange="e%d"`, g.IntN(queues), g.IntN(exchanges))
	if g.chance(4) {
		line = fmt.Sprintf(`1 exchange.%%s destination="e%d" source="e%d"`, g.IntN(exchanges), g.IntN(exchanges))
	}
	line += fmt.Sprintf(" routing-key=%q", g.one("a", "b", "#"))
	g.bindings = append(g.bindings, line)
	g.add(line, "bind")
}

func (g *restartGenerator) change() {
	i := g.IntN(exchanges)
	switch g.IntN(12) {
	case 0:
		g.add(`1 exchange.delete exchange="e%d"`, i)
		g.newExchange(i)
	case 1:
		g.add(g.one(g.bindings...), "unbind")
	case 2:
		g.serverNamed++
		g.add("1 queue.declare %s", g.library().serverNamed)
		g.add(`1 queue.bind queue="$gen%d" exchange="e%d" routing-key="a"`, g.serverNamed, i)
	case 3, 4, 5:
		g.newBinding()
	default:
		g.publishTo(i)
	}
}

func (g *restartGenerator) publishTo(exchange int) {
	g.confirmed(fmt.Sprintf(`exchange="e%d" routing-key=%q`, exchange, g.one("a", "b")))
}

func (g *restartGenerator) confirmed(target string) {
	g.bodies++
	g.add(`+2 publish %s "m%d" %s %s`, target, g.bodies, g.library().properties, g.one("", "delivery-mode=2"))
	g.add(`await a "basic.ack"`)
}
