package link

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/link/client"
)

const (
	minBackoff = 10 * time.Millisecond
	maxBackoff = time.Second
	unlimited  = -1
)

// source is a connection that consumes; see package client.
type source interface {
	Receive(dst *client.List)
	Ack(deliveries []*client.Message)
	Err() error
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

// transfer forwards the deliveries of one source connection. The worker's goroutine runs it.
//
// A message that the destination does not accept is retried from memory, also across reconnections
// to the destination. It is never requeued for that, because a quorum queue drops a message that
// is requeued too often.
type transfer struct {
	*worker
	src     source
	dest    destination
	blocked string // the destination's last reason

	// Set by the source.
	quota     int64        // messages that may still be published, or unlimited
	exhausted bool         // no delivery will follow those that have arrived
	ticker    *time.Ticker // nil: the source has no periodic work

	inbox  client.List // received and not published yet
	window client.List // published and unacknowledged, in delivery order
	taken  uint64      // messages that have entered the window

	// recovering retries one message at a time until the window is empty. A message that keeps
	// failing then cannot duplicate its neighbours again.
	recovering bool
	backoff    time.Duration
}

// run returns nil when the quota is used up or the source is exhausted.
func (t *transfer) run(ctx context.Context) error {
	err := t.move(ctx)
	t.close(ctx, err == nil)
	return err
}

func (t *transfer) move(ctx context.Context) error {
	err := t.openDestination(ctx)
	if err != nil {
		return err
	}
	src, err := t.role.openSource(ctx, t)
	if err != nil {
		return &endpointError{"source", err}
	}
	t.src = src
	t.report(running, nil)

	var ticks, deadline <-chan time.Time
	if t.ticker != nil {
		ticks = t.ticker.C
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
		case <-ticks:
			tick = true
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
	stopping := ctx.Err() != nil
	if !stopping {
		err = t.src.step(ctx, t, tick)
	}
	// The deliveries of a cancelled consumer may exist nowhere else, so they are still forwarded.
	failure := cmp.Or(err, t.src.Err())
	if failure != nil && failure != client.ErrCancelled {
		return false, &endpointError{"source", failure}
	}
	t.src.Receive(&t.inbox)
	err = t.settle(ctx)
	if err != nil {
		return false, err
	}
	if !stopping && !t.recovering {
		t.forward()
	}
	t.dest.Flush()
	t.pending.Store(int64(t.window.Len()))
	if blocked := t.dest.Blocked(); blocked != t.blocked {
		t.blocked = blocked
		t.reportBlocked(blocked)
	}

	switch {
	case t.window.Len() > 0:
		if t.window.All()[0].Done || t.dest.Err() != nil { // no connection will wake the worker for it
			t.notify()
		}
		return false, nil
	case t.quota == 0, t.exhausted && t.inbox.Len() == 0:
		return true, nil
	case stopping:
		return false, ctx.Err()
	case failure != nil:
		return false, &endpointError{"source", failure}
	}
	return false, nil
}

// idle reports whether the transfer holds no message.
func (t *transfer) idle() bool { return t.window.Len()+t.inbox.Len() == 0 }

func (t *transfer) close(ctx context.Context, finished bool) {
	if t.ticker != nil {
		t.ticker.Stop()
	}
	var closing sync.WaitGroup
	if t.dest != nil {
		closing.Go(t.dest.Close)
	}
	if t.src != nil {
		t.src.close(ctx, finished)
	}
	closing.Wait()
	t.pending.Store(0)
}

func (t *transfer) openDestination(ctx context.Context) error {
	dest, err := t.role.openDestination(ctx)
	if err != nil {
		return &endpointError{"destination", err}
	}
	t.dest, t.blocked = dest, ""
	return nil
}

func (t *transfer) reopenDestination(ctx context.Context, cause error) error {
	var err error = &endpointError{"destination", cmp.Or(t.dest.Err(), cause)}
	t.dest.Close()
	t.dest.Collect() // fails the messages that are still unconfirmed
	t.dest = nil
	for err != nil && t.awaitReconnect(ctx, err) {
		err = t.openDestination(ctx)
	}
	return err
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
		if m.Dropped {
			m.Done = true
		} else {
			t.dest.Publish(m)
		}
	}
	t.window.Append(batch...)
	t.inbox.Remove(n)
	t.taken += uint64(n)
}

// settle acknowledges the accepted messages at the start of the window, and retries the next one if
// it has failed.
func (t *transfer) settle(ctx context.Context) error {
	t.dest.Collect()
	window := t.window.All()
	n, forwarded := 0, 0
	for ; n < len(window) && window[n].Done && window[n].Err == nil; n++ {
		if !window[n].Dropped {
			forwarded++
		}
	}
	if n > 0 {
		t.role.acknowledged(window[n-1])
		t.src.Ack(window[:n])
		t.window.Remove(n)
		t.forwarded.Add(int64(forwarded))
		t.backoff = 0
		if t.idle() {
			t.notify() // the source may have waited for this
		}
	}
	if t.window.Len() > 0 {
		if t.window.All()[0].Done {
			return t.retry(ctx, t.window.All()[0])
		}
		return nil
	}
	broken := t.dest.Err() != nil && t.quota != 0
	if broken {
		err := t.reopenDestination(ctx, nil)
		if err != nil {
			return err
		}
	}
	if broken || t.recovering {
		t.recovering = false
		t.reportBlocked(t.blocked)
	}
	return nil
}

func (t *transfer) retry(ctx context.Context, m *client.Message) error {
	t.recovering = true
	// Only a repeated failure describes the current connection. Reconnecting declares a deleted
	// queue again.
	repeated := t.backoff > 0
	if t.dest.Err() != nil || repeated && errors.Is(m.Err, client.ErrUnroutable) && t.declaresQueue {
		err := t.reopenDestination(ctx, m.Err)
		if err != nil {
			return err
		}
	} else if repeated {
		t.report(running, m.Err)
		sleep(ctx, t.backoff)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	t.backoff = min(cmp.Or(2*t.backoff, minBackoff), maxBackoff)
	t.dest.Publish(m)
	return nil
}
