package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

const simQueue = "quorum"

var (
	simStreams = []string{"small segments", "one segment"}
	simTargets = append([]string{simQueue}, simStreams...)
	simCodecs  = map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}}
)

// simClient is a connection to a broker, and the sink of its channel.
type simClient struct {
	broker *broker.Broker
	conn   *broker.Conn
	ch     *broker.Channel
	ctx    context.Context // ends with the broker's lease
	seq    uint64
	wake   chan struct{}

	sync.Mutex // guards the rest
	confirmed  uint64
	nack       error
	bodies     []string
}

func asError(e *broker.Error) error {
	if e == nil {
		return nil
	}
	return e
}

func newSimClient(ctx context.Context, b *broker.Broker) (*simClient, error) {
	c := &simClient{broker: b, ctx: ctx, wake: make(chan struct{}, 1)}
	var e *broker.Error
	if c.conn, e = b.Administer("/"); e != nil {
		return nil, e
	}
	if c.ch, e = c.conn.Open(1, c); e != nil {
		return c, e
	}
	return c, asError(c.ch.Confirms())
}

func (c *simClient) close() {
	if c != nil {
		c.conn.Close()
	}
}

func (c *simClient) record(change func()) {
	c.Lock()
	defer c.Unlock()
	change()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *simClient) Deliver(d *broker.Delivery) {
	c.record(func() { c.bodies = append(c.bodies, string(d.Msg.Body())) })
}

func (c *simClient) Confirm(seq uint64, _ bool)              { c.record(func() { c.confirmed = seq }) }
func (c *simClient) Nack(_ uint64, e *broker.Error)          { c.record(func() { c.nack = e }) }
func (*simClient) Return(uint64, *message.Message)           {}
func (*simClient) Cancelled(*broker.Consumer, *broker.Error) {}
func (*simClient) Committed()                                {}
func (*simClient) Answer([]byte)                             {}

// await ends the turn and waits until done, which runs with the lock.
func (c *simClient) await(done func() bool) error {
	if _, e := c.conn.EndTurn(); e != nil {
		return e
	}
	for {
		c.Lock()
		ok, err := done(), c.nack
		c.Unlock()
		if ok || err != nil {
			return err
		}
		select {
		case <-c.wake:
		case <-c.ctx.Done():
			return ErrNotLeader
		}
	}
}

// fence returns when all earlier requests are confirmed.
func (c *simClient) fence() error {
	c.seq++
	c.ch.Fence(c.seq)
	return c.await(func() bool { return c.confirmed >= c.seq })
}

func (c *simClient) declare() error {
	for i, args := range []map[string]any{
		{"x-queue-type": "quorum", "x-delivery-limit": -1},
		{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 3000},
		{"x-queue-type": "stream"},
	} {
		t, err := table.FromMap(args)
		if err != nil {
			return err
		}
		if _, e := c.conn.DeclareQueue(&broker.QueueDeclare{Name: simTargets[i], Durable: true, Args: t}); e != nil {
			return e
		}
	}
	return c.fence()
}

func (c *simClient) publish(queue, body string, confirm bool) *broker.Error {
	p := c.broker.NewPublish(&table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}, "", queue, []byte(body))
	if confirm {
		c.seq++
		p.Seq = c.seq
	}
	return c.ch.Publish(p)
}

// readAll returns the messages of a queue or a stream, up to a new one that marks the end.
func (c *simClient) readAll(queue string) ([]string, error) {
	const end = "end"
	if err := errors.Join(asError(c.publish(queue, end, true)), c.fence()); err != nil {
		return nil, err
	}
	args := &broker.ConsumeArgs{Queue: queue, Tag: queue, Credited: true, Credit: 1 << 20}
	if queue != simQueue {
		args.Args, _ = table.FromMap(map[string]any{"x-stream-offset": "first"})
	}
	c.record(func() { c.bodies = nil })
	consumer, e := c.ch.Consume(args)
	if e != nil {
		return nil, e
	}
	consumer.Start()
	if err := c.await(func() bool { return slices.Contains(c.bodies, end) }); err != nil {
		return nil, err
	}
	return c.bodies[:len(c.bodies)-1], nil
}

// ledger records the requests of a run, each of which has a new number.
type ledger struct {
	rng       *rand.Rand
	opSize    int              // of a log entry; writes often need several, so that a failover can tear them
	bodies    []string         // by number
	confirmed map[string][]int // by queue
	atomic    []int            // transactions to all queues
	taken     map[int]bool     // from the quorum queue; true if the ack is confirmed
	state     int              // the last confirmed record
	early     bool             // the current broker delivers before the commit
}

func newLedger(rng *rand.Rand) *ledger {
	opSize := 1 << 10
	if rng.IntN(8) == 0 {
		opSize = 32 << 10
	}
	return &ledger{rng: rng, opSize: opSize, bodies: []string{""}, confirmed: map[string][]int{}, taken: map[int]bool{}}
}

// randomRequest returns a function that makes a request and records it. atomic says that the format
// has atomic transactions.
func (l *ledger) randomRequest(c *simClient, atomic bool) (event string, request func() error) {
	number, size := len(l.bodies), l.rng.IntN(2000)
	if l.rng.IntN(10) == 0 {
		size += 2 * l.opSize // a stream writes 64 KiB directly to its file
	}
	body := fmt.Sprint(number, " ", strings.Repeat("m", size))
	l.bodies = append(l.bodies, body)
	confirm := func(e *broker.Error, queues ...string) error {
		if e != nil {
			return e
		}
		if err := c.fence(); err != nil {
			return err
		}
		for _, q := range queues {
			l.confirmed[q] = append(l.confirmed[q], number)
		}
		return nil
	}
	kinds := 8
	if atomic { // that format also has compaction
		kinds = 12
	}
	switch r := l.rng.IntN(kinds); {
	case r >= 8:
		return "compaction", func() error {
			if err := confirm(c.update(number, body), simTable); err != nil {
				return err
			}
			return c.compact()
		}
	case r < len(simTargets):
		return "message", func() error { return confirm(c.publish(simTargets[r], body, true), simTargets[r]) }
	case r < 6:
		if atomic {
			l.atomic = append(l.atomic, number)
		}
		return "transaction", func() error {
			_, e := c.ch.Transact(nil, func() (e *broker.Error) {
				for i := 0; i < len(simTargets) && e == nil; i++ {
					e = c.publish(simTargets[i], body, false)
				}
				return e
			})
			return confirm(e, simTargets...)
		}
	case r == 6:
		return "state", func() error {
			state := c.conn.State()
			_, e := state.Update([]byte(body), state.Records()...)
			c.conn.AwaitState()
			err := confirm(e)
			if err == nil {
				l.state = number
			}
			return err
		}
	}
	if l.rng.IntN(3) > 0 {
		return "ack", func() error { return l.takeOne(c) }
	}
	event = "ack"
	if l.early {
		event = "early ack"
	}
	return event, func() error { return l.consumeThrough(c, body) }
}

// consumeThrough empties the queue, and acknowledges a new message as soon as it arrives.
func (l *ledger) consumeThrough(c *simClient, body string) error {
	c.record(func() { c.bodies = nil })
	consumer, e := c.ch.Consume(&broker.ConsumeArgs{Queue: simQueue, Tag: "worker"})
	if e != nil {
		return e
	}
	consumer.Start()
	err := asError(c.publish(simQueue, body, true))
	if err == nil {
		err = c.await(func() bool { return slices.Contains(c.bodies, body) })
	}
	c.ch.Cancel(consumer.Tag)
	if err != nil {
		return errors.Join(err, asError(c.ch.Recover()))
	}
	err = errors.Join(asError(c.ch.Ack(0, true)), asError(c.ch.AwaitSettlements()), c.fence())
	for _, body := range c.bodies {
		l.taken[l.numberOf(body)] = err == nil
	}
	return err
}

func (l *ledger) takeOne(c *simClient) error {
	var tag uint64
	var number int
	ok, e := c.ch.Get(simQueue, false, func(d *broker.Delivery, _ int) { tag, number = d.Tag, l.numberOf(string(d.Msg.Body())) })
	if !ok {
		return errors.Join(errors.New("no message"), asError(e))
	}
	l.taken[number] = false
	err := errors.Join(asError(c.ch.Ack(tag, false)), asError(c.ch.AwaitSettlements()), c.fence())
	l.taken[number] = err == nil
	return err
}

// numberOf returns 0 for a body that was never sent.
func (l *ledger) numberOf(body string) int { return max(0, slices.Index(l.bodies, body)) }

func (l *ledger) verify(c *simClient) error {
	stored := map[string][]int{}
	for _, q := range simTargets {
		bodies, err := c.readAll(q)
		if err != nil {
			return fmt.Errorf("read %s: %w", q, err)
		}
		for _, body := range bodies {
			number := l.numberOf(body)
			if number == 0 || slices.Contains(stored[q], number) || q == simQueue && l.taken[number] {
				return fmt.Errorf("%s has the damaged, duplicate or acknowledged message %.20q", q, body)
			}
			stored[q] = append(stored[q], number)
		}
		if !slices.IsSorted(stored[q]) {
			return fmt.Errorf("%s has its messages out of order: %v", q, stored[q])
		}
	}
	for number := range l.taken {
		stored[simQueue] = append(stored[simQueue], number)
	}
	for _, q := range simTargets {
		for _, number := range l.confirmed[q] {
			if !slices.Contains(stored[q], number) {
				return fmt.Errorf("%s has lost the confirmed message %d", q, number)
			}
		}
		for _, number := range l.atomic {
			if slices.Contains(stored[q], number) != slices.Contains(stored[simQueue], number) {
				return fmt.Errorf("transaction %d is in only one of %s and %s", number, q, simQueue)
			}
		}
	}
	return errors.Join(l.verifyTable(c), l.verifyState(c.conn.State()))
}

// verifyState expects one record, because each update replaces the previous one atomically.
func (l *ledger) verifyState(state broker.State) error {
	records := state.Records()
	if len(records) == 0 && l.state == 0 {
		return nil
	}
	if len(records) != 1 {
		return fmt.Errorf("the protocol state has %d records", len(records))
	}
	value, err := state.Read(records[0])
	if number := l.numberOf(string(value)); err != nil || number < max(1, l.state) {
		return fmt.Errorf("the protocol state is record %d, but %d was confirmed (%v)", number, l.state, err)
	}
	return nil
}
