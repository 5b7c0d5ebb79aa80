package link

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server/internal/link/client"
)

// Refusal is the message that blocks a link, because the destination has refused it repeatedly.
type Refusal struct {
	VHost string // of the link; "" for a static shovel
	Origin

	id   string
	key  string // the routing key at the source
	size int
	w    *worker
}

// Origin is the queue that a link consumes, if it is on the link's own broker.
type Origin struct{ SourceVHost, SourceQueue string }

type setAsideRequest struct {
	refusal *Refusal
	reply   chan setAsideReply
}

type setAsideReply struct {
	requeued bool
	err      error
}

// markRefused offers the first message of the window to the operator.
func (t *transfer) markRefused(m *client.Message) {
	if t.refused.Load() != nil {
		return
	}
	id := make([]byte, 8)
	rand.Read(id)
	t.refused.Store(&Refusal{
		VHost: t.parameter.VHost, Origin: t.localSource, id: fmt.Sprintf("%x", id), key: string(m.SourceKey), size: m.BodySize, w: t.worker,
	})
}

// setAsideRequests returns nil while the destination might still accept the first message.
func (t *transfer) setAsideRequests() <-chan setAsideRequest {
	if t.failed() == nil {
		return nil
	}
	return t.requests
}

func (t *transfer) setAside(request setAsideRequest) setAsideReply {
	if t.refused.Load() != request.refusal {
		return setAsideReply{err: linkdef.ErrNotRefused}
	}
	m := t.failed()
	requeued := !t.consumes()
	t.log.Warn(t.noun+" set a message aside", "size", m.BodySize, "reason", m.Err.Error(), "requeued", requeued)
	if !requeued {
		t.setAsideCount.Add(1)
	}
	t.role.acknowledged(m)
	t.reject(m, false)
	return setAsideReply{requeued: requeued}
}

// describe returns nil if r is nil.
func (r *Refusal) describe() *api.RefusedMessage {
	if r == nil {
		return nil
	}
	return &api.RefusedMessage{ID: r.id, Size: r.size, DiscardWarning: r.discardWarning()}
}

// discardWarning returns "" if the source will dead-letter the message.
func (r *Refusal) discardWarning() string {
	q, local := r.w.host.Broker.Queue(r.SourceVHost, r.SourceQueue)
	if !local {
		return "the source discards the message unless its queue has a dead-letter exchange, which a link cannot check on another broker"
	}
	if q.IsStream() {
		return "the link skips the message, which stays only in the source stream"
	}
	if q.TakesDeadLetter(r.key) {
		return ""
	}
	condition, exchange := q.Condition()
	if condition.DeadLetters == broker.DeadLettersNone {
		return "the source discards the message, because its queue has no dead-letter exchange"
	}
	return fmt.Sprintf("the source may discard the message, because its dead-letter exchange '%s' routes it to no queue with room", exchange)
}

// findRefusal returns nil if no link is blocked by a message with this ID.
func (m *Manager) findRefusal(id string) *Refusal {
	for _, w := range m.current().workers {
		r := w.refused.Load()
		if r != nil && r.id == id {
			return r
		}
	}
	return nil
}

// BlockedBy finds a link by the ID of the refused message in its status.
func (m *Manager) BlockedBy(id string) (link linkdef.BlockedLink, found bool) {
	r := m.findRefusal(id)
	if r == nil {
		return link, false
	}
	return linkdef.BlockedLink{VHost: r.VHost, SourceVHost: r.SourceVHost, SourceQueue: r.SourceQueue}, true
}

// SetAside rejects the message at the source, so that the link continues. Unless the source is known
// to dead-letter it, discard must be true.
//
// requeued reports that the source had already taken the message back. The link has then dropped only
// its own copy, and the message will block it again under a new ID.
func (m *Manager) SetAside(ctx context.Context, id string, discard bool) (requeued bool, err error) {
	r := m.findRefusal(id)
	if r == nil {
		return false, linkdef.ErrNotRefused
	}
	warning := r.discardWarning()
	if warning != "" && !discard {
		return false, &linkdef.ConsentError{Reason: warning}
	}
	request := setAsideRequest{r, make(chan setAsideReply, 1)}
	select {
	case r.w.requests <- request:
		reply := <-request.reply
		return reply.requeued, reply.err
	case <-r.w.done:
	case <-ctx.Done():
	}
	if r.w.refused.Load() == r {
		return false, linkdef.ErrBusy
	}
	return false, linkdef.ErrNotRefused
}
