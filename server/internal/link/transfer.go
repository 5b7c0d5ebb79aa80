package link

import (
	"context"
	"sync"
	"time"

	"github.com/firemq/firemq/server/internal/link/client"
)

const unlimited = -1

// source is a connection that consumes; see package client.
type source interface {
	Receive(dst *client.List)
	Ack(deliveries []*client.Message)
	Reject(m *client.Message, requeue bool)
	Release(deliveries []*client.Message)
	Shed(m *client.Message)
	LimitSize(limit func() int)
	Overran() bool
	Err() error
	// start begins to consume. The transfer holds no message.
	start(ctx context.Context, t *transfer) error
	// step runs at each wake-up, before any acknowledgement. tick reports that transfer.ticker fired.
	step(ctx context.Context, t *transfer, tick bool) error
	// close ends the connection. ctx is the worker's. finished reports that the transfer has no error.
	close(ctx context.Context, finished bool)
}

// destination is a connection that publishes; see package client.
type destination interface {
	Publish(m *client.Message)
	Flush()
	Collect()
	Blocked() string
	Err() error
	Close()
}

// transfer forwards deliveries. The worker's goroutine runs it.
//
// A quorum queue drops a message that is requeued too often, so a transfer avoids requeues. It
// retries a refused message from memory, also across reconnections to the destination. If the source
// connection fails, the source requeues what the transfer holds. The transfer still forwards its
// copies, and consumes again only afterwards. No message is therefore requeued a second time before
// the destination has it, however long that takes.
type transfer struct {
	*worker
	src     source      // nil between connections
	dest    destination // likewise
	blocked string      // the destination's last reason
	expired bool        // Flow.Lifetime has passed, so only the last confirms are awaited

	// lost is the failed connection whose deliveries the transfer still holds, or nil. Meanwhile src
	// does not consume, but keeps its queue and bindings alive.
	lost      source
	sourceErr error // why src is nil

	// Set by the source.
	quota       int64 // messages that may still be published, or unlimited
	exhausted   bool  // no delivery will follow those that have arrived
	resumes     bool  // the link, not the source, remembers which messages are acknowledged
	localSource Origin
	ticker      *time.Ticker // nil: there is no periodic work

	inbox  client.List // received and not published yet
	window client.List // published and unacknowledged, in delivery order
	taken  uint64      // messages that have entered the window

	recovery
}

// run returns nil when the quota is used up or the source is exhausted.
func (t *transfer) run(ctx context.Context) error {
	err := t.move(ctx)
	t.close(ctx, err == nil)
	return err
}

func (t *transfer) move(ctx context.Context) error {
	err := t.openDestination(ctx)
	if err == nil {
		err = t.openSource(ctx)
	}
	if err == nil {
		err = t.startSource(ctx)
	}
	if err != nil {
		return err
	}
	t.report(running, nil)

	var deadline, end <-chan time.Time
	if t.flow.Lifetime > 0 {
		end = time.After(t.flow.Lifetime)
	}
	stop := ctx.Done()
	for tick := false; ; {
		done, err := t.advance(ctx, tick)
		if done || err != nil {
			return err
		}
		tick = false
		select {
		case <-t.wake:
		case <-t.ticks():
			tick = true
		case request := <-t.setAsideRequests():
			request.reply <- t.setAside(request)
		case <-end:
			t.expired = true
		case <-stop: // wait for the last confirms, which avoids duplicates
			stop = nil
			deadline = time.After(client.CloseTimeout)
		case <-deadline:
			return ctx.Err()
		}
	}
}

// advance does everything that is possible without waiting for a peer.
func (t *transfer) advance(ctx context.Context, tick bool) (done bool, err error) {
	err = t.serveSource(ctx, tick)
	if err != nil {
		return false, err
	}
	t.settle()
	stopping := ctx.Err() != nil
	if stopping && t.failed() != nil {
		return false, ctx.Err()
	}
	if !stopping {
		err = t.recoverDestination(ctx)
	}
	if err != nil {
		return false, err
	}
	if t.expired && t.lost == nil {
		t.quota = 0
	}
	if !stopping && !t.recovering {
		t.forward()
	}
	t.pending.Store(int64(t.window.Len()))
	t.received.Store(int64(t.window.Len() + t.inbox.Len()))
	if t.dest != nil {
		t.flush()
	}

	switch {
	case t.window.Len() > 0:
		return false, nil
	case t.lost == nil && (t.quota == 0 || t.exhausted && t.inbox.Len() == 0):
		return true, nil
	case stopping:
		return false, ctx.Err()
	case t.inbox.Len() > 0 && t.quota != 0: // they wait for the destination
		return false, nil
	case t.lost != nil:
		return false, t.resumeSource(ctx)
	case t.src.Err() == client.ErrCancelled:
		return false, &endpointError{"source", client.ErrCancelled}
	}
	return false, nil
}

// idle reports whether the transfer holds no message.
func (t *transfer) idle() bool { return t.window.Len()+t.inbox.Len() == 0 }

// origin returns the connection that has delivered the messages of the window and the inbox.
func (t *transfer) origin() source {
	if t.lost != nil {
		return t.lost
	}
	return t.src
}

// setTicker replaces the ticker. An interval of 0 removes it.
func (t *transfer) setTicker(interval time.Duration) {
	if t.ticker != nil {
		t.ticker.Stop()
	}
	t.ticker = nil
	if interval > 0 {
		t.ticker = time.NewTicker(interval)
	}
}

func (t *transfer) ticks() <-chan time.Time {
	if t.ticker == nil {
		return nil
	}
	return t.ticker.C
}

func (t *transfer) close(ctx context.Context, finished bool) {
	t.setTicker(0)
	var closing sync.WaitGroup
	if t.dest != nil {
		closing.Go(t.dest.Close)
	}
	if t.src != nil {
		t.src.close(ctx, finished)
	}
	closing.Wait()
	if !t.idle() && t.recovering && t.localSource == (Origin{}) {
		t.log.Warn(t.noun+" stopped while it was blocked; a source other than FireMQ counts the requeue toward its delivery limit",
			"messages", t.window.Len()+t.inbox.Len())
	}
	if !t.idle() {
		t.origin().Release(t.window.All())
		t.origin().Release(t.inbox.All())
	}
	t.pending.Store(0)
	t.received.Store(0)
	t.refused.Store(nil)
}

func (t *transfer) openSource(ctx context.Context) error {
	src, err := t.role.openSource(ctx)
	if err != nil {
		return &endpointError{"source", err}
	}
	if t.localDestination {
		src.LimitSize(t.host.MaxMessageSize)
	}
	t.src = src
	return nil
}

func (t *transfer) startSource(ctx context.Context) error {
	t.quota, t.exhausted = unlimited, false
	t.prefetch.Restart(t.flow.Prefetch)
	err := t.src.start(ctx, t)
	if err != nil {
		return &endpointError{"source", err}
	}
	return nil
}

// serveSource receives deliveries, and replaces a connection that has failed.
func (t *transfer) serveSource(ctx context.Context, tick bool) error {
	stopping := ctx.Err() != nil
	if t.src == nil {
		if tick && !stopping {
			t.sourceErr = t.openSource(ctx)
			t.setTicker(t.flow.ReconnectDelay)
		}
		return nil
	}
	var failure error
	if !stopping {
		failure = t.src.step(ctx, t, tick)
	}
	if failure == nil {
		failure = t.src.Err()
	}
	t.src.Receive(&t.inbox)
	// A cancelled consumer can still acknowledge its deliveries.
	if failure == nil || failure == client.ErrCancelled {
		return nil
	}
	t.sourceErr = &endpointError{"source", failure}
	if t.src.Overran() {
		t.prefetch.Overran()
	}
	if t.idle() || stopping || t.flow.ReconnectDelay == 0 {
		return t.sourceErr
	}
	if t.lost == nil {
		t.log.Warn(t.noun+" lost its source, and consumes again when the destination has accepted the messages that it holds",
			"messages", t.window.Len()+t.inbox.Len(), "reason", t.sourceErr.Error())
		t.lost = t.src
	}
	t.src.close(ctx, false)
	t.src = nil
	t.setTicker(t.flow.ReconnectDelay)
	return nil
}

// resumeSource follows the last message of the lost connection.
func (t *transfer) resumeSource(ctx context.Context) error {
	t.lost.Release(t.inbox.All()) // these exceed the quota
	t.inbox.Remove(t.inbox.Len())
	t.lost = nil
	if t.src == nil {
		return t.sourceErr
	}
	t.setTicker(0)
	t.notify()
	return t.startSource(ctx)
}

// forward publishes the messages of the inbox.
func (t *transfer) forward() {
	n := t.inbox.Len()
	if t.quota != unlimited {
		n = int(min(int64(n), t.quota))
		t.quota -= int64(n)
	}
	batch := t.inbox.All()[:n]
	for _, m := range batch {
		t.role.prepare(m)
		switch {
		case m.Dropped:
			m.Done = true
		case m.Incomplete != nil:
			m.Done, m.Err = true, m.Incomplete
		default:
			t.dest.Publish(m)
		}
	}
	t.window.Append(batch...)
	t.inbox.Remove(n)
	t.taken += uint64(n)
}

func (t *transfer) flush() {
	t.dest.Flush()
	if blocked := t.dest.Blocked(); blocked != t.blocked {
		t.blocked = blocked
		t.reportBlocked(blocked)
	}
	// No connection will wake the worker for these.
	if t.window.Len() > 0 && !t.delay.pending() && (t.window.All()[0].Done || t.dest.Err() != nil) {
		t.notify()
	}
}

// settle acknowledges the accepted messages at the start of the window.
func (t *transfer) settle() {
	if t.dest != nil {
		t.dest.Collect()
	}
	window := t.window.All()
	var forwarded, discarded int64
	n := 0
	for ; n < len(window) && t.accepted(window[n]); n++ {
		if window[n].Err != nil {
			discarded++
		} else if !window[n].Dropped {
			forwarded++
		}
	}
	if n == 0 {
		return
	}
	t.role.acknowledged(window[n-1])
	if t.lost != nil {
		t.lost.Release(window[:n])
	} else {
		t.prefetch.Adapt(window[:n])
		t.src.Ack(window[:n])
	}
	if t.consumes() {
		t.forwarded.Add(forwarded)
		t.discarded.Add(discarded)
	}
	t.removeFromWindow(n)
}

func (t *transfer) accepted(m *client.Message) bool {
	return m.Done && (m.Err == nil || t.discardsUnroutable && m.Err == client.ErrUnroutable)
}

// consumes reports whether the source forgets a message that leaves the window. Otherwise the message
// is delivered again, and counted then.
func (t *transfer) consumes() bool { return t.lost == nil || t.resumes }

func (t *transfer) removeFromWindow(n int) {
	t.window.Remove(n)
	if t.recovering {
		t.backoff, t.retryDue = 0, false
		t.refused.Store(nil)
	}
	if t.idle() {
		t.notify() // the source may have waited for this
	}
}
