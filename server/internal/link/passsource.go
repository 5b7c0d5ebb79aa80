package link

import (
	"context"
	"time"

	"github.com/firemq/firemq/server/internal/link/client"
)

// silence is how long a stopping pass waits for requested messages, which the source may not have.
const silence = time.Second

func (p *pass) openSource(ctx context.Context) (source, error) {
	if p.failure != nil {
		return nil, p.failure
	}
	src, err := p.shovel.openSource(ctx)
	if err != nil {
		return nil, err
	}
	if r, ok := src.(receiver); ok {
		return &passReceiver{receiver: r, ending: ending{p: p}}, nil
	}
	return &passConsumer{consumer: &src.(*shovelConsumer).consumer, ending: ending{p: p}, left: int(p.quota())}, nil
}

// ending is what both sources of a pass need to finish.
type ending struct {
	p      *pass
	wait   delay
	waits  bool   // wait has started
	seen   uint64 // transfer.taken at that time
	gaveUp bool   // a delivery may have been on its way at the end
}

// givesUp reports whether a stopping pass has waited long enough. The transfer is idle.
func (e *ending) givesUp(t *transfer) bool {
	if !e.p.stopping.Load() {
		return false
	}
	if !e.waits || e.seen != t.taken {
		e.waits = true
		e.seen = t.taken
		e.wait.start(silence, t.worker)
	}
	e.gaveUp = e.gaveUp || !e.wait.pending()
	return e.gaveUp
}

func (e *ending) record(failure error, finished bool) {
	e.p.failure = failure
	if finished && !e.gaveUp {
		e.p.unsettled.Store(false)
	}
}

// passConsumer is the AMQP 0-9-1 source of a pass.
//
// Each acknowledgement allows another delivery. The consumer therefore withholds those that would
// request too many. Once it withholds as many as its prefetch count, no delivery is on its way, and it
// can be cancelled without a requeue. A new consumer requests the rest.
//
// Only RabbitMQ requeues at a cancellation. FireMQ is not waited for, because a queue's groups or its
// max-unacked can stop the deliveries below the prefetch count.
type passConsumer struct {
	*consumer
	ending
	left     int // messages that the destination has yet to accept
	withheld int
}

func (c *passConsumer) start(ctx context.Context, t *transfer) error {
	c.p.unsettled.Store(true)
	err := c.consume(ctx, t, nil)
	if code := client.Code(err); code >= 400 && code < 500 { // the source has refused the consumer
		c.p.unsettled.Store(false)
	}
	return err
}

func (c *passConsumer) wanted() int {
	if c.p.stopping.Load() {
		return 0
	}
	return max(min(c.w.prefetch.Count, c.left), 0)
}

func (c *passConsumer) Ack(deliveries []*client.Message) {
	c.left -= len(deliveries)
	if c.withheld == 0 && c.prefetch == c.wanted() && !c.gaveUp {
		c.AMQP091.Ack(deliveries)
		return
	}
	c.withheld += len(deliveries)
	c.AckLater(deliveries)
}

func (c *passConsumer) step(_ context.Context, t *transfer, _ bool) error {
	switch {
	case !t.idle() || c.Err() != nil || c.Cancelling():
	case c.prefetch == 0 && c.wanted() == 0:
		t.exhausted = true
	case c.prefetch == 0:
		c.withheld = 0
		c.SendAcks()
		c.subscribe(c.tag, c.wanted())
	case c.withheld >= c.prefetch || c.withheld > 0 && !c.IsRabbitMQ || c.givesUp(t):
		c.prefetch = 0
		c.Cancel(c.tag)
	}
	return nil
}

func (c *passConsumer) close(_ context.Context, finished bool) {
	c.record(c.Err(), finished)
	c.Close()
}

// passReceiver is the AMQP 1.0 source of a pass. Its credit already counts messages.
type passReceiver struct {
	receiver
	ending
}

func (r *passReceiver) start(ctx context.Context, t *transfer) error {
	r.p.unsettled.Store(true)
	return r.receiver.start(ctx, t)
}

func (r *passReceiver) step(_ context.Context, t *transfer, _ bool) error {
	if r.p.stopping.Load() {
		granted, arriving := r.StopGranting()
		t.exhausted = granted == 0 || t.idle() && !arriving && r.givesUp(t)
	}
	return nil
}

func (r *passReceiver) close(_ context.Context, finished bool) {
	r.record(r.Err(), finished)
	r.Close()
}
