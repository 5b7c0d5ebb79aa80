package shovel

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
)

const (
	publishBatch = 256
	minBackoff   = 10 * time.Millisecond
	maxBackoff   = time.Second
	idleCheck    = time.Second
)

var (
	errNacked     = errors.New("the destination rejects messages; check its queue's length limit")
	errUnroutable = errors.New("the destination cannot route a message; bind or declare a queue for it")
)

// transfer forwards the deliveries of one source connection. One goroutine runs it.
//
// A message that the destination does not accept is retried from memory, also across reconnections
// to the destination. It is never requeued for that, because a quorum queue drops a message that
// is requeued too often.
type transfer struct {
	*worker
	helpers sync.WaitGroup

	src        *Link
	queue      string
	deliveries chan *message // nil after the last one
	quota      int64         // messages that may still be published; negative: no limit
	exhausted  bool          // the consumer was cancelled because the queue is empty

	dest       *Link
	destDelays bool // the destination honours x-delay on every exchange
	returns    chan amqp.Return
	returned   map[fingerprint]uint64 // the last attempt that each return can belong to

	window   []*message // published and unacknowledged, in delivery order
	attempts uint64
	// recovering retries one message at a time until the window is empty. A message that keeps
	// failing then cannot duplicate its neighbours again.
	recovering bool
	backoff    time.Duration
}

// run returns nil when src-delete-after is satisfied.
func (t *transfer) run(ctx context.Context) error {
	defer t.close()
	if err := t.openDestination(ctx); err != nil {
		return err
	}
	if err := t.openSource(ctx); err != nil {
		return &endpointError{"source", err}
	}
	t.report(running, nil)
	idle := time.NewTicker(idleCheck)
	defer idle.Stop()
	for lastAttempts := t.attempts; ; {
		var confirmed <-chan struct{}
		stop, intake := ctx.Done(), t.deliveries
		if t.recovering || t.quota == 0 || ctx.Err() != nil {
			intake = nil
		}
		switch {
		case len(t.window) > 0: // a stop waits for confirms, until the link's grace period ends
			confirmed, stop = t.window[0].done(), nil
		case t.quota == 0 || t.exhausted && t.deliveries == nil:
			return nil
		case t.deliveries == nil:
			return &endpointError{"source", t.src.failure(errors.New("the consumer was cancelled"))}
		}
		var err error
		select {
		case <-stop:
			err = ctx.Err()
		case m := <-intake:
			t.publishAvailable(m)
		case <-confirmed:
			err = t.settle(ctx)
		case <-idle.C:
			if len(t.window) == 0 && t.attempts == lastAttempts {
				err = t.checkIdle(ctx)
			}
			lastAttempts = t.attempts
		}
		if err != nil {
			return err
		}
		t.pending.Store(int64(len(t.window)))
	}
}

func (t *transfer) close() {
	for _, l := range []*Link{t.dest, t.src} {
		if l != nil {
			t.helpers.Go(l.Close)
		}
	}
	if t.deliveries != nil {
		for range t.deliveries { // the source requeues them
		}
	}
	t.helpers.Wait()
	t.pending.Store(0)
}

func (t *transfer) openSource(ctx context.Context) error {
	c := t.config
	l, uri, err := t.connect(ctx, &c.src)
	if err != nil {
		return err
	}
	t.src, t.queue, t.quota = l, c.src.queue, never
	t.update(func(s *api.Shovel) { s.SrcURI = uri.String() })
	if t.queue == "" {
		q, err := l.QueueDeclare("", false, false, true, false, c.src.queueArgs)
		if err == nil {
			err = l.QueueBind(q.Name, valueOr(c.src.key, ""), *c.src.exchange, false, nil)
		}
		if t.queue = q.Name; err != nil {
			return err
		}
	}
	if c.deleteAfter == queueLength && t.position.known { // consuming does not shorten a stream
		t.quota = t.position.length - t.forwarded.Load()
	} else if c.deleteAfter == queueLength {
		q, err := l.Inspect(t.queue)
		if t.quota = int64(q.Messages); err != nil {
			return err
		}
		t.position.length = t.quota + t.forwarded.Load()
	} else if c.deleteAfter != never {
		t.quota = c.deleteAfter - t.forwarded.Load()
	}
	prefetch := c.prefetch
	if t.quota == 0 {
		return nil
	} else if t.quota > 0 {
		prefetch = int(min(int64(prefetch), t.quota))
	}
	if err := l.Qos(prefetch, 0, false); err != nil {
		return err
	}
	in, err := l.Consume(t.queue, c.consumerTag, false, false, false, false, t.position.resume(c.consumerArgs))
	if err != nil {
		return err
	}
	out, hop := make(chan *message, prefetch), t.hop()
	t.deliveries = out
	t.helpers.Go(func() {
		defer close(out)
		for d := range in {
			m := c.prepare(&d, hop)
			l.socket.budget.add(m.size)
			out <- m
		}
	})
	return nil
}

func (t *transfer) openDestination(ctx context.Context) error {
	l, uri, err := t.connect(ctx, &t.config.dest)
	if err == nil && t.config.confirm {
		if err = l.Confirm(false); err != nil {
			l.Close()
		}
	}
	if err != nil {
		return &endpointError{"destination", err}
	}
	t.update(func(s *api.Shovel) { s.DestURI = uri.String() })
	t.dest, t.destDelays = l, uri.Local && t.host.Delays()
	// The library drops a return that does not fit, so there is room for the whole window.
	t.returns = l.NotifyReturn(make(chan amqp.Return, t.config.prefetch))
	alarms := l.Conn.NotifyBlocked(make(chan amqp.Blocking, 1))
	t.helpers.Go(func() {
		for a := range alarms {
			if a.Active {
				t.report(running, errors.New("the destination blocks publishers: "+a.Reason))
			} else {
				t.report(running, nil)
			}
		}
	})
	return nil
}

func (t *transfer) reopenDestination(ctx context.Context, cause error) error {
	var err error = &endpointError{"destination", t.dest.failure(cause)}
	t.dest.Close()
	t.collectReturns()
	for err != nil && t.awaitReconnect(ctx, err) {
		err = t.openDestination(ctx)
	}
	return err
}

func (t *transfer) checkIdle(ctx context.Context) error {
	if t.dest.IsClosed() {
		if err := t.reopenDestination(ctx, amqp.ErrClosed); err != nil {
			return err
		}
		t.report(running, nil)
	}
	if t.config.deleteAfter != queueLength || t.exhausted {
		return nil
	}
	// Counted messages can expire or go to another consumer. Deliveries that arrive now must not
	// block the responses behind them.
	defer t.src.socket.budget.lift()()
	if q, err := t.src.Inspect(t.queue); err != nil || q.Messages > 0 {
		return err
	}
	t.exhausted = true
	return t.src.Cancel(t.config.consumerTag, false)
}

// publishAvailable publishes m and the deliveries behind it in one write. nil ends the deliveries.
func (t *transfer) publishAvailable(m *message) {
	if m == nil {
		t.deliveries = nil
		return
	}
	t.position.delivered(m)
	t.dest.socket.cork(true)
	for n := 1; ; n++ {
		t.window = append(t.window, m)
		t.pending.Add(1)
		t.publish(m)
		if t.quota--; t.quota == 0 || n == publishBatch || len(t.deliveries) == 0 {
			break
		}
		m = <-t.deliveries
	}
	t.dest.socket.cork(false)
}

func (t *transfer) publish(m *message) {
	mandatory := t.config.confirm
	if delay := m.delay(); delay > 0 && t.destDelays && t.config.dest.queue != "" {
		m.Headers["x-delay"] = -delay // the message was already due at the source
	} else if delay > 0 && m.exchange != "" && t.dest.isRabbitMQ() {
		mandatory = false // its delayed-message exchange also returns the messages that it keeps
	}
	t.attempts++
	m.attempt = t.attempts
	m.confirm, m.err = t.dest.PublishWithDeferredConfirm(m.exchange, m.key, mandatory, false, m.Publishing)
}

// settle acknowledges the accepted messages at the start of the window, and retries the next one if
// it has failed.
func (t *transfer) settle(ctx context.Context) error {
	var failure error
	n, size := 0, 0
	for ; n < len(t.window) && t.window[n].isDone(); n++ {
		if failure = t.outcome(t.window[n]); failure != nil {
			break
		}
		size += t.window[n].size
	}
	if n > 0 {
		if err := t.src.Ack(t.window[n-1].tag, true); err != nil {
			return &endpointError{"source", t.src.failure(err)}
		}
		t.position.acknowledged(t.window[n-1])
		clear(t.window[:n])
		t.window = t.window[n:]
		t.src.socket.budget.add(-size)
		t.forwarded.Add(int64(n))
		if t.backoff = 0; t.recovering && len(t.window) == 0 {
			t.recovering = false
			clear(t.returned)
			t.report(running, nil)
		}
	}
	if failure == nil {
		return nil
	}
	return t.retry(ctx, failure)
}

// outcome uses the message's own confirmation. The library's ordered notifications would report a
// nack as an ack when a later ack with the multiple flag covers its sequence number.
func (t *transfer) outcome(m *message) error {
	if m.confirm == nil {
		return m.err
	}
	if !m.confirm.Acked() {
		return errNacked
	}
	// A return precedes the confirm. If it matches several messages, all of them are retried.
	if t.collectReturns(); len(t.returned) > 0 && m.attempt <= t.returned[m.fingerprint()] {
		return errUnroutable
	}
	return nil
}

func (t *transfer) collectReturns() {
	for len(t.returns) > 0 {
		r := <-t.returns
		t.returned[fingerprint{r.Exchange, r.RoutingKey, r.MessageId, maphash.Bytes(seed, r.Body)}] = t.attempts
	}
}

func (t *transfer) retry(ctx context.Context, failure error) error {
	t.recovering = true
	t.collectReturns()
	// Only a repeated failure describes the current connection. Reconnecting declares a deleted
	// queue again.
	repeated := t.backoff > 0
	reconnect := t.window[0].err != nil || failure == errUnroutable && t.config.dest.queue != ""
	if t.dest.IsClosed() || repeated && reconnect {
		if err := t.reopenDestination(ctx, failure); err != nil {
			return err
		}
	} else if repeated {
		t.report(running, failure)
		sleep(ctx, t.backoff)
	}
	if ctx.Err() == nil {
		t.backoff = min(cmp.Or(2*t.backoff, minBackoff), maxBackoff)
		t.publish(t.window[0])
	}
	return ctx.Err()
}
