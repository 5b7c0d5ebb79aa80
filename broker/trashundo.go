package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/transfer"
)

func (r *Review) permanent() bool { return r != nil && r.Permanent }

// noteUndo records how far the trash can return what the action removes from a queue. id is that of
// the action's label, or 0. q.mu must be held.
func (r *Review) noteUndo(q *Queue, id uint64) {
	if r == nil {
		return
	}
	tr, u := q.b.trash, &r.undo
	switch obstacle := tr.obstacle(r); {
	case obstacle != "":
		u.Limit(obstacle)
	case !q.durable:
		u.Limit("The trash does not keep queues that are not durable, or their messages.")
	case q.isMQTTSession():
		u.Limit("The trash does not keep the queues of MQTT sessions, or their messages.")
	case !q.usesTrash():
		u.Limit(offByPolicy)
	default:
		r.noteKept(q, id)
	}
}

// obstacle returns why the trash keeps nothing of an action, or "".
func (tr *Trash) obstacle(r *Review) string {
	switch {
	case !tr.enabled() && tr.opt.Enabled != nil:
		return "The trash is not on yet. In a cluster, it waits until all nodes are upgraded and running."
	case !tr.enabled():
		return "The trash is off; --trash-keep turns it on."
	case r.permanent():
		return "The removal is permanent."
	case tr.limits().Room == 0:
		return "Free disk space is too low for the trash."
	}
	return ""
}

func (r *Review) limitUndo(sentence string) {
	if r != nil {
		r.undo.Limit(sentence)
	}
}

func (r *Review) allowUndo(id uint64) {
	if r == nil {
		return
	}
	r.undo.Possible = true
	if !r.DryRun && id != 0 {
		r.undo.ID = id
	}
}

func (r *Review) noteKept(q *Queue, id uint64) {
	u := &r.undo
	r.allowUndo(id)
	if q.IsStream() {
		return
	}
	if q.persistent < q.contents().Messages.Total() {
		u.Limit(transientNotKept)
	}
	if q.exceedsTrash() {
		u.Limit("The messages can exceed the size of the trash, which then keeps only the newest.")
	}
}

const (
	offByPolicy      = "A policy sets trash to false."
	transientNotKept = "The trash does not keep transient messages."
	onlyOwnQueues    = "The trash keeps only the messages of this broker's durable queues."
)

// noteMessageUndo is noteUndo for an action that leaves the queue in place.
func (r *Review) noteMessageUndo(q *Queue, id uint64) {
	switch {
	case r == nil:
	case q.IsStream():
		r.undo.Limit("The trash does not keep what the retention or compaction of a stream removes.")
	case q.usesTrash() && q.persistent == 0 && q.contents().Messages.Total() > 0:
		r.undo.Limit(transientNotKept)
	default:
		r.noteUndo(q, id)
	}
}

// Undo says how far the trash can reverse a reviewed action, after the action or its preview. It
// returns nil if the action removes nothing.
func (tr *Trash) Undo(r *Review) *TrashUndo {
	noted := func() bool { return r.undo.Possible || len(r.undo.Limits) > 0 }
	effects, _ := r.Effects()
	switch {
	case !noted():
		tr.predictUndo(r, effects)
	case tr.obstacle(r) == "" && slices.ContainsFunc(effects, func(e Effect) bool { return e.Deleted }):
		// A deletion has noted only its own contents.
		own := func(e Effect) bool {
			return e.Deleted || e.Kind == inventory.MQTTTopics || e.Lost[inventory.Stored] > 0
		}
		tr.predictUndo(r, slices.DeleteFunc(slices.Clone(effects), own))
	}
	if !noted() {
		return nil
	}
	r.undo.Keep = tr.keep()
	return &r.undo
}

// predictUndo serves the actions whose messages leave their queues afterwards.
func (tr *Trash) predictUndo(r *Review, effects []Effect) {
	for _, e := range effects {
		name := e.Name
		if e.Kind == inventory.Exchange {
			name = holderPrefix + name
		}
		tr.b.topo.RLock()
		q := tr.b.topo.storedQueue(e.VHost, name)
		tr.b.topo.RUnlock()
		arriving := cmp.Or(r.arrivals[e.Object], new(arrivals))
		q = cmp.Or(q, arriving.q) // a restore would declare it
		if e.Deleted && e.Kind == inventory.Exchange {
			r.undo.Limit("The trash does not keep exchanges or their bindings.")
		}
		switch {
		case e.Lost.Total()+e.AtRisk == 0 && !e.Uncounted:
		case r.Permanent:
			r.undo.Limit("The removal is permanent.")
		case q == nil || q.object().Kind != e.Kind:
			r.undo.Limit(onlyOwnQueues)
		case r.forecast != nil && r.forecast.SettingsOf(forecastSource{q}).NoTrash:
			r.undo.Limit(offByPolicy)
		default:
			q.mu.Lock()
			r.noteUndoWith(q, arriving, e.Lost.Total() > 0)
			q.mu.Unlock()
		}
	}
}

// arrivals counts the messages that a transfer would add to a queue, by whether it would store them.
type arrivals struct {
	q                 *Queue
	stored, transient int
}

// noteArrival counts a previewed message. One that was not read counts as its source's messages suggest.
// from is nil for the trash, which has only stored messages.
func (r *Review) noteArrival(m *Browsed, from *Queue, to []transfer.Queue) {
	if r.arrivals == nil {
		r.arrivals = map[Object]*arrivals{}
	}
	for _, destination := range to {
		q := queueOf(destination)
		a := r.arrivals[q.object()]
		first := a == nil
		if first {
			a = &arrivals{q: q}
			r.arrivals[q.object()] = a
		}
		switch {
		case q.quorum || from == nil || m.Msg != nil && m.Msg.Durable():
			a.stored++
		case m.Msg != nil:
			a.transient++
		case first:
			a.stored, a.transient = from.storedAndTransient()
		}
	}
}

// storedAndTransient counts the queue's messages. No lock is held.
func (q *Queue) storedAndTransient() (stored, transient int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.persistent, max(q.contents().Messages.Total()-q.persistent, 0)
}

// noteUndoWith is noteMessageUndo for a queue that is to receive messages. Only those are at risk,
// unless they displace others. q.mu must be held.
func (r *Review) noteUndoWith(q *Queue, a *arrivals, displaces bool) {
	switch {
	case a.q == nil || q.IsStream() || !q.usesTrash() || q.b.trash.obstacle(r) != "":
		r.noteMessageUndo(q, 0)
	case a.stored == 0 && (q.persistent == 0 || !displaces):
		r.undo.Limit(transientNotKept)
	default:
		r.noteUndo(q, 0)
		if a.transient > 0 {
			r.undo.Limit(transientNotKept)
		}
	}
}
