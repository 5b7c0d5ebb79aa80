package shovel

import (
	"maps"

	amqp "github.com/rabbitmq/amqp091-go"
)

const streamOffset = "x-stream-offset"

// streamPosition is a worker's progress in a source stream, which does not remember
// acknowledgements. Only the worker's goroutine uses it.
type streamPosition struct {
	known  bool
	next   int64 // the first unacknowledged offset
	length int64 // of the queue when the copy began
}

// offsetOf returns -1 unless the source is a stream. The header alone proves nothing, because it
// stays on a message that was copied to a queue.
func (c *Config) offsetOf(d *amqp.Delivery) int64 {
	if offset, ok := d.Headers[streamOffset].(int64); ok && c.consumerArgs[streamOffset] != nil {
		return offset
	}
	return -1
}

func (p *streamPosition) delivered(m *message) {
	if !p.known && m.offset >= 0 {
		p.known, p.next = true, m.offset
	}
}

func (p *streamPosition) acknowledged(m *message) { p.next = max(p.next, m.offset+1) }

// resume returns consumer arguments that continue at the position.
func (p *streamPosition) resume(args amqp.Table) amqp.Table {
	if p.known {
		args = maps.Clone(args)
		args[streamOffset] = p.next
	}
	return args
}
