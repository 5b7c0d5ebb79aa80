package link

import (
	"context"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/link/client"
)

// drainCheck is how long a consumer must be idle before it asks whether its queue is empty.
const drainCheck = time.Second

// consumer is an AMQP 0-9-1 source.
type consumer struct {
	*client.AMQP091
	queue, tag string

	draining  bool   // the transfer ends when the queue is empty
	lastTaken uint64 // transfer.taken at the last tick
}

func (c *consumer) setPrefetch(ctx context.Context, prefetch int) error {
	return c.Call(ctx, &amqp.BasicQos{PrefetchCount: uint16(prefetch)}, nil)
}

func (c *consumer) request(args table.Table) *amqp.BasicConsume {
	return &amqp.BasicConsume{Queue: []byte(c.queue), ConsumerTag: []byte(c.tag), Arguments: table.Append(nil, args)}
}

func (c *consumer) consume(ctx context.Context, prefetch int, args table.Table) error {
	err := c.setPrefetch(ctx, prefetch)
	if err != nil {
		return err
	}
	return c.Call(ctx, c.request(args), nil)
}

// drain ends the transfer once the queue is empty.
func (c *consumer) drain(t *transfer) {
	c.draining = true
	t.ticker = time.NewTicker(drainCheck)
}

func (c *consumer) step(ctx context.Context, t *transfer, tick bool) error {
	if !tick || !c.draining || t.exhausted {
		return nil
	}
	quiet := t.idle() && t.taken == c.lastTaken
	c.lastTaken = t.taken
	if !quiet {
		return nil
	}
	var counts amqp.QueueDeclareOk
	err := c.Call(ctx, passiveQueue(c.queue), &counts)
	if err != nil || counts.MessageCount > 0 {
		return err
	}
	t.exhausted = true
	return c.Call(ctx, &amqp.BasicCancel{ConsumerTag: []byte(c.tag)}, nil)
}

func (c *consumer) close(context.Context, bool) { c.Close() }

func passiveQueue(name string) *amqp.QueueDeclare {
	return &amqp.QueueDeclare{Queue: []byte(name), Passive: true}
}

func passiveExchange(name string) *amqp.ExchangeDeclare {
	return &amqp.ExchangeDeclare{Exchange: []byte(name), Passive: true}
}

// exists sends a passive declaration. It must precede consuming and publishing.
func exists(ctx context.Context, c *client.AMQP091, passive, response amqp.Method) (bool, error) {
	err := c.Try(ctx, passive, response)
	if client.Code(err) == amqp.CodeNotFound {
		return false, nil
	}
	return err == nil, err
}

// ensure sends a declaration unless its object exists, with whatever arguments. inspected is false
// if the user may not inspect the object, which it may still be allowed to use.
func ensure(ctx context.Context, c *client.AMQP091, passive, declaration amqp.Method) (inspected bool, err error) {
	found, err := exists(ctx, c, passive, nil)
	switch {
	case client.Code(err) == amqp.CodeAccessRefused:
		return false, c.Err()
	case found || err != nil:
		return found, err
	}
	return true, c.Call(ctx, declaration, nil)
}
