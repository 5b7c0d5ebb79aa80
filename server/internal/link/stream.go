package link

import (
	"context"
	"slices"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

const (
	streamOffset = "x-stream-offset"
	noOffset     = -1
)

// streamPosition is a shovel's progress in a source stream, which does not remember acknowledgements.
type streamPosition struct {
	known  bool
	next   int64 // the first unacknowledged offset
	length int64 // of the queue when the copy began
}

// delivered sets m.Offset if the source is a stream. The header alone proves nothing, because it
// stays on a message that was copied to a queue.
func (p *streamPosition) delivered(m *client.Message, headers, consumerArgs table.Table) {
	_, isStream := consumerArgs.Get(streamOffset)
	value, _ := headers.Get(streamOffset)
	offset, ok := value.AsInt()
	if !isStream || !ok {
		return
	}
	m.Offset = offset
	if !p.known {
		p.known, p.next = true, offset
	}
}

func (p *streamPosition) acknowledged(m *client.Message) { p.next = max(p.next, m.Offset+1) }

// resume returns consumer arguments that continue at the position.
func (p *streamPosition) resume(args table.Table) table.Table {
	if p.known {
		args = slices.Clone(args)
		args.Set(streamOffset, table.IntValue(p.next))
	}
	return args
}

// identify finds out from its first delivery whether a consumer without an offset reads a stream. Its
// replacement must then continue behind that delivery, instead of at the stream's end.
func (c *consumer) identify(ctx context.Context, first *client.Message) error {
	c.identified = true
	value, _ := amqp.PropertyCodec{}.Headers(nil, first.Props).Get(streamOffset)
	offset, ok := value.AsInt()
	if !ok {
		return nil
	}
	probe, _, err := c.w.connect091(ctx, []*linkdef.URI{c.uri}, func(*client.AMQP091) error { return nil })
	if err != nil {
		return err
	}
	defer probe.Close()
	c.isStream, err = isStream(ctx, probe, c.queue)
	if c.isStream {
		c.args.Set(streamOffset, table.IntValue(offset+1))
	}
	return err
}

// isStream asks in a way that takes no message from a queue which has a consumer. RabbitMQ accepts an
// offset only for a stream. FireMQ validates it only for a stream, and before the exclusive flag.
func isStream(ctx context.Context, c *client.AMQP091, queue string) (bool, error) {
	offset := "invalid"
	if c.IsRabbitMQ {
		offset = "next"
	}
	c.SetPrefetch(1)
	args := table.Append(nil, table.Table{text(streamOffset, offset)})
	err := c.Call(ctx, &amqp.BasicConsume{Queue: []byte(queue), Exclusive: true, Arguments: args}, nil)
	switch client.Code(err) {
	case amqp.CodePreconditionFailed:
		return !c.IsRabbitMQ, nil
	case amqp.CodeAccessRefused:
		return false, nil
	}
	return err == nil && c.IsRabbitMQ, err
}
