package link

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/firemq/firemq/server/internal/link/client"
)

const (
	minBackoff = 10 * time.Millisecond
	maxBackoff = time.Second
)

var errLimitRaised = errors.New("the size limit was raised, so the link reads the skipped message again")

// recovery is how a transfer handles the failures of its destination. It never sleeps, because the
// source and the operator's requests must be served meanwhile.
type recovery struct {
	// recovering retries one message at a time until the window is empty. A message that keeps
	// failing then cannot duplicate its neighbours again.
	recovering bool
	backoff    time.Duration // 0: the first message of the window has not been retried
	delay      delay         // before the next retry or connection
	retryDue   bool          // the first message is retried after the delay
}

// delay is a wait that ends by waking the worker. The zero value has ended.
type delay struct{ end time.Time }

func (d *delay) start(length time.Duration, w *worker) {
	d.end = time.Now().Add(length)
	time.AfterFunc(length, w.notify)
}

func (d *delay) pending() bool {
	if !d.end.IsZero() && !time.Now().Before(d.end) {
		d.end = time.Time{}
	}
	return !d.end.IsZero()
}

// failed returns the first message of the window if its publish has failed.
func (t *transfer) failed() *client.Message {
	if t.window.Len() == 0 {
		return nil
	}
	m := t.window.All()[0]
	if !m.Done || t.accepted(m) {
		return nil
	}
	return m
}

// recoverDestination takes the next step toward an open connection and an empty window.
func (t *transfer) recoverDestination(ctx context.Context) error {
	if t.delay.pending() {
		return nil
	}
	if t.dest == nil {
		err := t.openDestination(ctx)
		if err != nil {
			return t.reconnectLater(ctx, err)
		}
	}
	m := t.failed()
	switch {
	case m != nil && t.retryDue:
		return t.retry(m)
	case m != nil:
		return t.scheduleRetry(ctx, m)
	case t.window.Len() > 0:
	case t.dest.Err() != nil && t.quota != 0:
		return t.closeDestination(ctx, nil)
	case t.recovering:
		t.recovering = false
		t.reportBlocked(t.blocked)
	}
	return nil
}

func (t *transfer) openDestination(ctx context.Context) error {
	dest, err := t.role.openDestination(ctx)
	if err != nil {
		return &endpointError{"destination", err}
	}
	t.dest, t.blocked = dest, ""
	return nil
}

func (t *transfer) closeDestination(ctx context.Context, cause error) error {
	err := &endpointError{"destination", cmp.Or(t.dest.Err(), cause)}
	t.dest.Close()
	t.dest.Collect() // fails the messages that are still unconfirmed
	t.dest, t.recovering = nil, true
	for _, m := range t.window.All() {
		m.Sequence = 0
	}
	return t.reconnectLater(ctx, err)
}

// reconnectLater returns err if the link does not reconnect.
func (t *transfer) reconnectLater(ctx context.Context, err error) error {
	if ctx.Err() != nil || t.flow.ReconnectDelay == 0 {
		return err
	}
	t.report(starting, err)
	t.delay.start(t.flow.ReconnectDelay, t.worker)
	return nil
}

func (t *transfer) scheduleRetry(ctx context.Context, m *client.Message) error {
	t.recovering, t.retryDue = true, true
	// Only a repeated failure describes this message and the current connection.
	repeated := t.backoff > 0
	if repeated {
		t.markRefused(m)
	}
	if !t.localDestination { // a local one has admitted the size, and only needs a new connection
		t.origin().Shed(m)
	}
	switch {
	case t.dest.Err() != nil:
		return t.closeDestination(ctx, nil)
	case repeated && m.Err == client.ErrUnroutable && t.declaresQueue: // reconnecting declares it again
		return t.closeDestination(ctx, m.Err)
	case repeated:
		t.report(running, m.Err)
		t.delay.start(t.backoff, t.worker)
	}
	return nil
}

func (t *transfer) retry(m *client.Message) error {
	t.retryDue = false
	t.backoff = min(cmp.Or(2*t.backoff, minBackoff), maxBackoff)
	if m.Incomplete == nil {
		t.dest.Publish(m)
		return nil
	}
	m.Err = m.Incomplete
	tooLarge, ok := m.Incomplete.(*client.TooLarge)
	if !ok || !t.localDestination || tooLarge.Size > t.host.MaxMessageSize() {
		return nil
	}
	if _, isPass := t.role.(*pass); isPass || t.resumes { // a pass must report a requeue, and a stream has none
		return errLimitRaised
	}
	t.reject(m, true)
	if t.quota != unlimited {
		t.quota++
	}
	return nil
}

// reject returns the first message of the window to the source.
func (t *transfer) reject(m *client.Message, requeue bool) {
	if t.lost != nil {
		t.lost.Release([]*client.Message{m})
	} else {
		t.src.Reject(m, requeue)
	}
	t.removeFromWindow(1)
}
