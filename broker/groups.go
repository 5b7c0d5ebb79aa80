package broker

import (
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/queuekey"
)

// This file connects a queue's message groups to publishers and to the journal. Package queue has the
// groups themselves.

const (
	// maxGroupKey is the longest key that a publisher may use, in bytes.
	maxGroupKey = 1024
	// jmsGroupHeader is how JMS clients send the group ID over protocols that have no field for it.
	jmsGroupHeader = "JMSXGroupID"
)

// keyedGroup is the group of a publish.
type keyedGroup struct {
	group   uint64
	tooLong bool // its key
}

// groupKey returns the value that a source names in a message. It may alias the message.
func (t *turn) groupKey(source string, a *message.Attributes, routingKey, props []byte) table.Value {
	if source == queuekey.GroupByRoutingKey {
		return table.StringValue(borrowed(routingKey))
	}
	name, isHeader := strings.CutPrefix(source, queuekey.GroupByHeader)
	if !isHeader {
		name = jmsGroupHeader
	}
	var v table.Value
	codec := t.b.codecs[a.Encoding]
	if a.HasHeaders {
		t.headers = codec.Headers(t.headers[:0], props)
		v, _ = t.headers.Get(name)
		clear(t.headers)
		t.headers = kept(t.headers)
	}
	switch {
	case v.Kind != 0 || isHeader:
		return v
	case a.Encoding == message.AMQP10:
		return table.StringValue(amqp10.GroupID(props))
	}
	return table.StringValue(codec.Properties(props).AppID) // AMQP 1.0 consumers see it as the group-id
}

// keyText converts a key to text, so that the number 42 and the text "42" have one group. The conversion
// is part of the disk format.
func keyText(v table.Value) string {
	switch v.Kind {
	case 0, table.Void:
		return ""
	case table.String, table.Bytes:
		return v.Str
	}
	return v.String()
}

// hashKey returns the queue.Entry.Group of a key. It is part of the disk format. Two keys with the same
// hash would share their slots, which keeps the order of both.
func hashKey(key string) uint64 {
	if key == "" {
		return queue.NoKey
	}
	return max(xxhash.Sum64String(key), queue.NoKey+1)
}

func (t *turn) groupOf(source string, a *message.Attributes, routingKey, props []byte) keyedGroup {
	v := t.groupKey(source, a, routingKey, props)
	if n, isInt := v.AsInt(); isInt { // keyText would allocate
		var digits [20]byte
		return keyedGroup{group: hashKey(borrowed(strconv.AppendInt(digits[:0], n, 10)))}
	}
	key := keyText(v)
	return keyedGroup{hashKey(key), len(key) > maxGroupKey}
}

// groupsOf runs before the queue is locked.
func (t *turn) groupsOf(q *Queue, pubs []publish) []keyedGroup {
	t.groups = grow(t.groups, len(pubs))
	for i := range pubs {
		m := pubs[i].msg
		t.groups[i] = t.groupOf(q.own.GroupBy, &m.Attributes, m.Key(), m.Props())
	}
	return t.groups
}

// admitToGroup applies the limits of groups. Messages that the broker has already accepted are exempt,
// because a refusal could drop them. q.mu must be held.
func (q *Queue) admitToGroup(p *publish, g keyedGroup) verdict {
	if g.group == queue.NoKey {
		return q.admitWithoutKey(p)
	}
	r := refusal{q: q}
	switch held := p.msg.Delay < 0; {
	case p.dead || held:
	case g.tooLong:
		r.why = longKey
	case q.sm.Groups() >= q.b.maxGroups() && !q.sm.HasGroup(g.group):
		r.why = manyGroups
	case q.vhostHasMaxGroups() && !q.sm.HasGroup(g.group):
		r.why = manyVHostGroups
	}
	if r.why != taken { // a publisher without confirms is not told
		q.b.warnOfRefusal(r)
	}
	return r.why
}

// refuseGroup returns the error for manyGroups or manyVHostGroups.
func (q *Queue) refuseGroup(why verdict) *Error {
	owner, limit := queueName(q.name, q.vhost), q.b.maxGroups()
	if why == manyVHostGroups {
		owner, limit = "vhost '"+q.vhost+"'", q.mu.metered.Load().maxVHostGroups()
	}
	return refuse(ResourceError, "%s has reached its limit of %d message groups; consume messages, or raise the memory limit", owner, limit)
}

func (b *Broker) warnOfRefusal(r refusal) {
	const interval = 10_000 // ms
	now, next := b.mono(), b.nextGroupWarning.Load()
	if now >= next && b.nextGroupWarning.CompareAndSwap(next, now+interval) {
		b.log.Warn("publish refused", "reason", r.err(1).Text)
	}
}

// maxGroups returns the number of one queue's groups that take a quarter of the memory limit.
func (b *Broker) maxGroups() int {
	const withoutMemoryLimit = 100_000_000
	if half := b.budget.DeclaredCap(); half > 0 {
		return int(min(half/2/queue.GroupMemory, withoutMemoryLimit))
	}
	return withoutMemoryLimit
}

// A message frees its slot only when its removal is in the journal. Otherwise the ack of the group's next
// message could reach the disk first, and a crash would repeat the older message alone.

// groupHold is a slot that a turn releases after it has appended its records.
type groupHold struct {
	q     *Queue
	group uint64
}

// holdGroup precedes releaseGroupLater. q.mu must be held.
func (q *Queue) holdGroup(e *queue.Entry) {
	if e.Group > queue.NoKey {
		q.sm.HoldGroup(e.Group)
	}
}

func (t *turn) releaseGroupLater(q *Queue, e *queue.Entry) {
	if e.Group > queue.NoKey {
		t.groupHolds = append(t.groupHolds, groupHold{q, e.Group})
	}
}

// keepsSlot reports whether a dead letter has had a slot. The others must not take one, because a steady
// overflow would then block their groups.
func keepsSlot(d *queue.Dead) bool {
	return d.Entry.Death == 0 && (d.Reason == queue.Rejected || d.Reason == queue.DeliveryLimit)
}

// releaseGroups follows record. Its deliveries can add further holds. No lock is held.
func (t *turn) releaseGroups() {
	n := len(t.groupHolds)
	for i := 0; i < n; {
		q := t.groupHolds[i].q
		q.mu.Lock()
		for ; i < n && t.groupHolds[i].q == q; i++ {
			q.sm.ReleaseGroup(t.groupHolds[i].group)
		}
		if !q.deleted {
			q.dispatch(t)
		}
		q.mu.Unlock()
	}
	rest := copy(t.groupHolds, t.groupHolds[n:])
	clear(t.groupHolds[rest:])
	t.groupHolds = t.groupHolds[:rest]
	if rest == 0 {
		t.groupHolds = kept(t.groupHolds)
	}
}

// CheckWithoutAcks returns the error of a consumer without acknowledgements, for a session that settles
// deliveries itself. A missing queue is no error.
func (c *Conn) CheckWithoutAcks(name string) *Error {
	if q, exists := c.b.Queue(c.vhost.name, name); exists && q.grouped {
		return q.refuseNoAck()
	}
	return nil
}

// refuseNoAck is for a request that would take messages from a queue with groups without acknowledgements.
func (q *Queue) refuseNoAck() *Error {
	return refuse(PreconditionFailed, "%s has message groups, which need acknowledgements to keep their order; turn off automatic acknowledgement, or use QoS 1",
		queueName(q.name, q.vhost))
}
