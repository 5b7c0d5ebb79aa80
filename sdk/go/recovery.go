package fire

import (
	"time"

	"github.com/firemq/firemq/frames/fmq1"
)

// recovery has the objects that a link could not restore yet. Each is retried by itself, because
// another reconnection would requeue the deliveries of every subscription.
type recovery struct {
	refused   []declaration
	delay     time.Duration
	scheduled bool
}

// sendDeclaration restores one object. mu held.
func (c *Client) sendDeclaration(l *link, d declaration) {
	c.request(d.op, d.header, func(r reply) { c.restored(l, d, r) })
}

// restored handles the response to a declaration. mu held.
func (c *Client) restored(l *link, d declaration, r reply) {
	e, refused := r.err.(*ServerError)
	if r.err != nil && (!refused || e.Fatal) || d.wanted != nil && !d.wanted() {
		return
	}
	retry := refused && c.isTemporary(l, d, e.Code)
	if d.queue != nil {
		d.queue.locked = retry
	}
	switch {
	case !refused && d.queue != nil:
		c.topology.rename(d.queue, r.ok.Name)
	case !refused && d.sub != nil:
		d.sub.started(&r.ok)
	case !refused:
	case retry:
		if e.Code == fmq1.NotFound && d.op == fmq1.OpBind && !d.reported { // a lock is expected to end
			d.reported = true
			c.report(e)
		}
		l.recovery.refused = append(l.recovery.refused, d)
		c.scheduleRetry(l)
	case d.sub != nil:
		delete(c.subs, d.sub.id)
		d.sub.end(&CancelledError{Code: e.Code, Msg: e.Msg})
	default:
		c.report(e)
	}
}

// isTemporary reports whether a refusal can end without the application. mu held.
func (c *Client) isTemporary(l *link, d declaration, code int) bool {
	switch {
	case d.wanted == nil:
		return false
	case code == fmq1.ResourceLocked: // by the previous connection, until its heartbeat times out
		return time.Since(l.since) < max(3*l.heartbeat, c.cfg.Reconnect.Wait)
	case code == fmq1.NotFound && d.sub != nil: // that connection has just ended, and its queue with it
		q := c.topology.queues[d.sub.queue]
		return q != nil && q.locked
	}
	return code == fmq1.NotFound && d.op == fmq1.OpBind // another program declares the other end
}

// scheduleRetry needs mu.
func (c *Client) scheduleRetry(l *link) {
	r := &l.recovery
	if r.scheduled || len(r.refused) == 0 || c.link != l {
		return
	}
	r.scheduled = true
	r.delay = max(c.cfg.Reconnect.MinDelay, min(2*r.delay, c.cfg.Reconnect.MaxDelay))
	time.AfterFunc(r.delay, func() { c.retry(l) })
}

func (c *Client) retry(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &l.recovery
	r.scheduled = false
	if c.link != l || c.closing {
		return
	}
	// A retry must not follow the request that removes its object.
	for _, w := range c.calls {
		if w.op == fmq1.OpUnbind || w.op == fmq1.OpDeleteQueue {
			c.scheduleRetry(l)
			return
		}
	}
	for _, d := range r.refused {
		if d.wanted() {
			c.sendDeclaration(l, d)
		}
	}
	r.refused = nil
}
