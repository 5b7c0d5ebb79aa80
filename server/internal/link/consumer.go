package link

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

const (
	// drainCheck is how long a consumer must be idle before it asks whether its queue is empty.
	drainCheck = time.Second
	// settleTime is how long a source may need to send the deliveries that an acknowledgement allows.
	settleTime = 250 * time.Millisecond
	// bridgeTag names the consumer between two replacements.
	bridgeTag = "firemq-link-bridge"
	// RabbitMQ 4.2 ignores timeoutArgument, and 4.3 refuses it for the queue types that have no timeout.
	timeoutArgument = "x-consumer-timeout"
)

// consumer is an AMQP 0-9-1 source.
//
// A consumer's prefetch count is fixed, and a quorum queue has no other limit. The count changes by
// replacing the consumer. The next one starts first, which keeps an auto-delete queue from being
// deleted. It needs another tag, so a second replacement restores the configured one.
//
// A quorum queue of RabbitMQ requeues the deliveries that are on their way when their consumer is
// cancelled. Acknowledgements are therefore withheld before a cancellation, which stops the deliveries.
// The cancellation also waits until the destination has accepted the earlier deliveries, so that the
// prefetch counts of two consumers never add up.
type consumer struct {
	*client.AMQP091
	w          *worker
	uri        *linkdef.URI
	queue, tag string
	args       table.Table

	paused     bool   // no deliveries are wanted
	prefetch   int    // of the consumer at the source; 0: there is none
	activeTag  string // of that consumer
	change     change
	settling   delay
	identified bool // isStream is known
	isStream   bool

	draining  bool   // the transfer ends when the queue is empty
	drained   bool   // it was empty
	lastTaken uint64 // transfer.taken at the last tick
}

// change is the progress of a consumer's cancellation.
type change uint8

const (
	unchanged change = iota
	withholding
	cancelling
)

// begin prepares for consuming with args.
func (c *consumer) begin(t *transfer, args table.Table) {
	c.args = slices.Clone(args)
	if _, own := args.Get(timeoutArgument); !own && !c.w.omitsTimeout {
		c.args.Set(timeoutArgument, table.IntValue(client.NoAckTimeout))
	}
	const counts = "x-count-disconnects" // only FireMQ knows it
	if _, own := args.Get(counts); !own {
		c.args.Set(counts, table.BoolValue(false))
	}
	_, c.isStream = args.Get(streamOffset)
	c.identified = c.isStream
	t.localSource = Origin{}
	if c.uri.Local {
		t.localSource = Origin{c.uri.VHost, c.queue}
	}
}

func refusesTimeout(err error) bool {
	return err != nil && strings.Contains(err.Error(), "invalid arg '"+timeoutArgument+"'")
}

// consume is begin for a source that wants deliveries at once.
func (c *consumer) consume(ctx context.Context, t *transfer, args table.Table) error {
	c.begin(t, args)
	return c.Call(ctx, c.nextConsumer(c.tag, c.wantedPrefetch()), nil)
}

// nextConsumer sets the prefetch count, and returns the request that starts a consumer with it.
func (c *consumer) nextConsumer(tag string, prefetch int) *amqp.BasicConsume {
	c.activeTag, c.prefetch = tag, prefetch
	c.SetPrefetch(prefetch)
	return &amqp.BasicConsume{Queue: []byte(c.queue), ConsumerTag: []byte(tag), Arguments: table.Append(nil, c.args)}
}

// subscribe does not wait for the reply, which may be behind a window of deliveries.
func (c *consumer) subscribe(tag string, prefetch int) {
	request := c.nextConsumer(tag, prefetch)
	request.NoWait = true
	c.Send(client.MainChannel, request)
}

func (c *consumer) wantedPrefetch() int {
	switch {
	case c.paused || c.drained:
		return 0
	case c.isStream: // it has no delivery limit
		return c.w.prefetch.Limit
	}
	return c.w.prefetch.Count
}

// Ack withholds the acknowledgement if the consumer is about to be cancelled.
func (c *consumer) Ack(deliveries []*client.Message) {
	if c.change == unchanged && c.isWanted() {
		c.AMQP091.Ack(deliveries)
		return
	}
	c.AckLater(deliveries)
	c.w.notify()
}

// Reject skips a message of a stream, because RabbitMQ would close the connection.
func (c *consumer) Reject(m *client.Message, requeue bool) {
	if c.isStream && !requeue {
		c.Ack([]*client.Message{m})
	} else {
		c.AMQP091.Reject(m, requeue)
	}
}

func (c *consumer) step(ctx context.Context, t *transfer, tick bool) error {
	if t.lost != nil {
		if !tick {
			return nil
		}
		return c.Call(ctx, passiveQueue(c.queue), nil) // a queue with x-expires is in use
	}
	if !c.identified && t.window.Len() > 0 {
		err := c.identify(ctx, t.window.All()[0])
		if err != nil {
			return err
		}
	}
	if c.Err() != nil {
		return nil
	}
	c.adjust(t)
	t.exhausted = c.drained && c.prefetch == 0
	if tick && c.draining && !c.drained {
		return c.checkDrained(ctx, t)
	}
	return nil
}

// adjust takes the next step toward the wanted prefetch count.
func (c *consumer) adjust(t *transfer) {
	if c.change == cancelling {
		if c.Cancelling() {
			return
		}
		c.change = unchanged
		c.SendAcks()
	}
	wanted := c.wantedPrefetch()
	switch {
	case c.isWanted():
		c.change = unchanged
		c.SendAcks()
	case c.prefetch == 0:
		c.SendAcks()
		if t.idle() { // each new consumer has a prefetch count of its own
			c.subscribe(c.tag, wanted)
		}
	case t.idle() && c.hasStopped():
		c.replace(wanted)
	case c.change == unchanged:
		c.change = withholding
		c.settling.start(settleTime, c.w)
	}
}

func (c *consumer) isWanted() bool {
	return c.prefetch == c.wantedPrefetch() && (c.prefetch == 0 || c.activeTag == c.tag)
}

// hasStopped reports whether withholding acknowledgements has taken effect.
func (c *consumer) hasStopped() bool {
	return c.prefetch == 1 && c.OwesAcks() || c.change == withholding && !c.settling.pending()
}

// replace cancels the consumer, after starting the next one if there is any.
func (c *consumer) replace(wanted int) {
	old := c.activeTag
	switch {
	case wanted == 0 || c.isStream: // two consumers of a stream would get the same messages
		c.prefetch = 0
	case old == c.tag:
		c.subscribe(bridgeTag, 1)
	default:
		c.subscribe(c.tag, wanted)
	}
	c.Cancel(old)
	c.change = cancelling
}

// drain ends the transfer once the queue is empty.
func (c *consumer) drain(t *transfer) {
	c.draining = true
	t.setTicker(drainCheck)
}

func (c *consumer) checkDrained(ctx context.Context, t *transfer) error {
	quiet := t.idle() && t.taken == c.lastTaken
	c.lastTaken = t.taken
	if !quiet {
		return nil
	}
	var counts amqp.QueueDeclareOk
	err := c.Call(ctx, passiveQueue(c.queue), &counts)
	c.drained = err == nil && counts.MessageCount == 0
	t.notify()
	return err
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
