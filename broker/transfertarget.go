package broker

import (
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/transfer"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/quota"
)

// transferTarget is the transfer.Target of one request.
type transferTarget struct {
	c       *Conn
	request *Transfer
	from    *Queue
	// restores is set if the source is the trash. A message that follows a deleted destination into
	// the trash then counts as accepted, because it must not also stay in its old bin.
	restores bool

	byName   map[string]destination
	queues   []*Queue       // reused by queuesOf
	overfull map[*Queue]int // see noteExcess; the value is the part of Queue.trimmed that is accounted for
	planned  quota.Batch    // of the messages that are selected and not yet stored
	t        *turn          // from Begin to End
	last     store.Position // of the latest record, or 0
}

// destination is a list of one queue, or the reason why the user cannot write to it.
type destination struct {
	to  []transfer.Queue
	err *Error
}

func (c *Conn) newTransferTarget(from *Queue, a *Transfer) *transferTarget {
	return &transferTarget{
		c: c, request: a, from: from,
		byName: map[string]destination{}, overfull: map[*Queue]int{}, planned: quota.Batch{},
	}
}

// newTransfer leaves the guard, the source and the destination to the caller.
func (x *transferTarget) newTransfer(result *Transferred) *transfer.Transfer {
	return &transfer.Transfer{Request: x.request, Result: result, Now: x.c.b.opt.Now, From: forecastSource{x.from}, Target: x}
}

func queueOf(q forecast.Source) *Queue { return q.(forecastSource).Queue }

func destinationsOf(queues ...*Queue) []transfer.Queue {
	to := make([]transfer.Queue, len(queues))
	for i, q := range queues {
		to[i] = forecastSource{q}
	}
	return to
}

// queuesOf reverses destinationsOf. The slice is valid until the next call.
func (x *transferTarget) queuesOf(to []transfer.Queue) []*Queue {
	x.queues = x.queues[:0]
	for _, q := range to {
		x.queues = append(x.queues, queueOf(q))
	}
	return x.queues
}

// named finds a destination. Like a publish to it, that needs the permission to write to the default
// exchange and to the queue.
func (x *transferTarget) named(name string) ([]transfer.Queue, *Error) {
	d, known := x.byName[name]
	if known {
		return d.to, d.err
	}
	var q *Queue
	d.err = x.c.rights.AllowExchange(rightWrite, "")
	if d.err == nil {
		d.err = x.c.rights.AllowQueue(rightWrite, name)
	}
	if d.err == nil {
		q, d.err = x.c.queue(name)
	}
	if d.err == nil && q == x.from {
		d.err = refuse(PreconditionFailed, "%s cannot receive its own messages", queueName(name, x.c.vhost.name))
	}
	if d.err == nil {
		d.to = destinationsOf(q)
	}
	x.byName[name] = d
	return d.to, d.err
}

func (x *transferTarget) Route(o *browse.Origin, keys dedup.Trial) (to []transfer.Queue, claims dedup.Claims, e *Error) {
	if !x.request.Through {
		to, e = x.named(o.Queue)
		return to, claims, e
	}
	c := x.c
	if e := c.allowReplay(o.Exchange, o.Keys); e != nil {
		return nil, claims, e
	}
	routed := &republished{decoded{p: &o.Properties}, c.b, c.vhost}
	routed.trial = keys
	queues, _ := c.b.routes.RouteKeys(nil, c.vhost.name, o.Exchange, o.Keys, routed)
	switch {
	case len(queues) == 0:
		e = refuse(NotFound, "no queue is bound to %s for routing key '%s'", exchangeName(o.Exchange, c.vhost.name), o.Keys[0])
	case slices.Contains(queues, x.from):
		e = refuse(PreconditionFailed, "the message would be routed back to %s", queueName(x.from.name, c.vhost.name))
	}
	return destinationsOf(queues...), routed.Claims, e
}

// allowReplay makes the checks of a publish.
func (c *Conn) allowReplay(exchange string, keys [][]byte) *Error {
	if e := c.rights.AllowExchange(rightWrite, exchange); e != nil || exchange == "" {
		return e
	}
	c.b.topo.RLock()
	to := c.vhost.exchanges[exchange]
	c.b.topo.RUnlock()
	switch {
	case to == nil:
		return refuse(NotFound, "no %s", exchangeName(exchange, c.vhost.name))
	case to.Internal:
		return refuse(AccessRefused, "cannot publish to internal %s", exchangeName(exchange, c.vhost.name))
	}
	for _, key := range keys {
		if e := c.allowTopic(rightWrite, to, key); e != nil {
			return e
		}
	}
	return nil
}

func (x *transferTarget) BatchBytes() int64 { return x.c.b.backlog.Step() }
func (x *transferTarget) Behind() bool      { return x.c.b.store.Behind() }

func (x *transferTarget) Begin(batch []transfer.Item) (int, *Error) {
	x.t = x.c.begin()
	if x.request.Deed == Delete {
		return len(batch), nil
	}
	for i, it := range batch {
		x.c.b.pager.grew(int64(len(it.Copy.Body())) + messageCost)
		if !x.t.reservePublish(&publish{msg: it.Copy, queues: x.queuesOf(it.To)}) {
			return i, ErrNoSpace
		}
	}
	return len(batch), nil
}

func (x *transferTarget) Put(run []transfer.Item, admit transfer.Admission) ([]transfer.Refusal, int) {
	t, queues := x.t, slices.Clone(x.queuesOf(run[0].To))
	pubs := make([]publish, len(run))
	for i, it := range run {
		pubs[i] = publish{msg: it.Copy, queues: queues, claims: it.Claims, dead: true} // no duplicate, though its key is known
	}
	rule := &transferAdmission{target: x, admit: admit}
	dead := len(t.dead)
	t.admission = rule
	t.belowLimits = x.restores // a restore can exceed the reserve, which the workers need to drain it
	x.last = max(x.last, x.c.b.enqueue(t, pubs))
	t.admission = nil
	t.belowLimits = false

	var deleted *Error
	for _, q := range queues {
		q.mu.Lock()
		trashedAgain := x.restores && !rule.missed && !q.gone()
		if q.deleted && !trashedAgain || q.abandoned() {
			deleted = refuse(NotFound, "no %s", queueName(q.name, q.vhost))
		}
		q.mu.Unlock()
	}
	refusals := make([]transfer.Refusal, len(run))
	for i, r := range t.refused {
		if deleted != nil {
			refusals[i].Err = deleted
		} else if r.why != taken {
			refusals[i] = transfer.Refusal{Err: r.err(1), By: forecastSource{r.q}}
		}
	}
	return refusals, len(t.dead) - dead
}

func (x *transferTarget) End() (dropped int) {
	x.last = max(x.last, x.t.record()) // the settlements follow the publishes in the journal
	x.t.end()
	x.t = nil
	clear(x.planned)
	dropped = x.countExcess()
	for x.c.b.pager.behind(false) {
		<-time.After(roomRetry)
	}
	return dropped
}

func (x *transferTarget) AwaitDeadLetters(feeders []forecast.Source, deadline time.Time) forecast.Source {
	queues := make([]*Queue, len(feeders))
	for i, q := range feeders {
		queues[i] = queueOf(q)
	}
	if late := finishForwarding(queues, deadline); late != nil {
		return forecastSource{late}
	}
	return nil
}

func (x *transferTarget) Sync() *Error {
	if err := x.c.b.store.Sync(x.last); err != nil {
		x.c.b.log.Error("cannot move messages: the journal failed", "queue", x.from.name, "vhost", x.from.vhost, "error", err)
		return refuse(InternalError, "the journal failed")
	}
	return nil
}

// transferAdmission is the admission of one Put.
type transferAdmission struct {
	target *transferTarget
	admit  transfer.Admission
	missed bool // a destination was deleted before it received the messages

	// These describe the locked queue before its first message. They are valid if asked is set.
	asked   bool
	bytes   int64
	trimmed int
}

func (a *transferAdmission) admits(q *Queue, m *message.Message) bool {
	if !a.asked {
		a.asked, a.bytes, a.trimmed = true, q.sm.Bytes(), q.trimmed
	}
	return a.admit(forecastSource{q}, &q.sm, m)
}

func (a *transferAdmission) finish(q *Queue) {
	a.missed = a.missed || q.deleted
	if a.asked {
		q.protect()
		a.target.noteExcess(q, a.bytes, a.trimmed)
	}
	a.asked = false
}

// noteExcess remembers a destination that has yet to drop messages for those that the transfer has just
// added. bytes and trimmed are the queue's values before that. q.mu must be held.
func (x *transferTarget) noteExcess(q *Queue, bytes int64, trimmed int) {
	_, known := x.overfull[q]
	switch {
	case known:
		x.overfull[q] += q.trimmed - trimmed // Put counts these
	case q.sm.Bytes() > bytes && q.hasExcess():
		x.overfull[q] = q.trimmed
	}
}

// countExcess waits for the destinations of noteExcess, and returns their drops.
func (x *transferTarget) countExcess() (dropped int) {
	deadline := time.Now().Add(trimWait)
	for q, counted := range x.overfull {
		finished := q.finishTrim(deadline, (*Queue).hasExcess)
		q.mu.Lock()
		dropped += q.trimmed - counted
		if !finished {
			dropped += q.estimateExcess()
		}
		q.mu.Unlock()
	}
	clear(x.overfull)
	return dropped
}
