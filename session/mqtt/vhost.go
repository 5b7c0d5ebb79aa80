package mqtt

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// vhost is the MQTT state of one vhost.
type vhost struct {
	hub      *Hub
	name     string
	state    broker.State
	retained retainedStore
	system   systemTopics

	subscriptions      atomic.Int64
	subscriptionMemory memoryShare

	orphans []*sessionState // whose queues were deleted since the last sweep; guarded by hub.mu

	mu          sync.Mutex // guards the remaining fields, and sessions that have no owner
	sessions    btree.Map[string, *sessionState]
	shares      btree.Map[string, *share] // by queue
	deadlines   deadlines                 // of sessions that have no owner
	online      map[*client]struct{}      // the owners of sessions
	takeovers   map[string][]*client      // by client ID; see takeover.go
	persistent  int
	peakOnline  int
	closedBytes socketBytes // of the connections that have ended
}

// share is a shared subscription. Its queue is deleted when the last member leaves, unless an
// operator has declared it.
type share struct {
	members int
	record  broker.RecordID
}

func (v *vhost) shareOf(queue string) *share {
	s, exists := v.shares.Get(queue)
	if !exists {
		s = new(share)
		v.shares.Set(queue, s)
	}
	return s
}

// session returns nil if the client ID has no session.
func (v *vhost) session(id string) *sessionState {
	s, _ := v.sessions.Get(id)
	return s
}

func (v *vhost) add(s *sessionState) {
	v.sessions.Set(s.id, s)
	if s.persistent {
		v.persistent++
	}
}

func (v *vhost) remove(s *sessionState) {
	v.sessions.Delete(s.id)
	if s.persistent {
		v.persistent--
	}
	v.setDeadline(s, 0)
	v.subscriptions.Add(-int64(s.subscriptions.byFilter.Len()))
	v.subscriptionMemory.add(-s.memory)
}

// memoryShare is one vhost's part of a total in bytes.
type memoryShare struct {
	mu    sync.Mutex // a leaf
	bytes int64
	total *atomic.Int64 // nil after release
}

func (m *memoryShare) add(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.total != nil {
		m.bytes += bytes
		m.total.Add(bytes)
	}
}

// release takes the share out of the total. The sessions of a deleted vhost may still end afterwards.
func (m *memoryShare) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.total != nil {
		m.total.Add(-m.bytes)
		m.total = nil
	}
}

// forget deletes records. That fails only if the vhost is gone, and they with it.
func (v *vhost) forget(ids ...broker.RecordID) { _, _ = v.state.Update(nil, ids...) }

// save stores a session's own record.
func (v *vhost) save(s *sessionState) error {
	if !s.persistent {
		return nil
	}
	r := record{Kind: kindSession, Client: s.id, User: s.user, Expiry: s.expiry, Disconnected: s.disconnected, Message: s.will}
	r.Restricted = s.restricted
	if s.queue != s.queueName(qos1Suffix) {
		r.Queue = s.queue
	}
	return v.replace(&s.record, r)
}

func (v *vhost) saveSubscription(s *sessionState, sub *subscription) error {
	if !s.persistent {
		return nil
	}
	r := record{Kind: kindSubscription, Client: s.id, Filter: sub.filter, Options: sub.options, ID: sub.id, Mapping: v.hub.mapping}
	r.RetainedDue = sub.retainedStored
	return v.replace(&sub.record, r)
}

// replace stores r instead of the record *id, if there is one.
func (v *vhost) replace(id *broker.RecordID, r record) error {
	next, e := v.state.Update(r.encode(), *id)
	if e == nil {
		*id = next
	}
	return endpoint.Err(e)
}

func (v *vhost) addSubscription(s *sessionState, sub *subscription) {
	s.subscriptions.add(sub)
	s.highestQoS = max(s.highestQoS, sub.options.QoS())
	v.countSubscription(s, sub, 1)
}

func (v *vhost) removeSubscription(s *sessionState, sub *subscription) {
	s.subscriptions.remove(sub)
	v.countSubscription(s, sub, -1)
}

func (v *vhost) countSubscription(s *sessionState, sub *subscription, n int64) {
	memory := n * sub.memory(s.id)
	s.memory += memory
	v.subscriptionMemory.add(memory)
	v.subscriptions.Add(n)
}

// administer runs f without permission checks, for sessions that have no client. It fails when the
// broker is stopping or the vhost is deleted. The records then remain for the next start.
func (v *vhost) administer(f func(*broker.Conn)) error {
	c, e := v.hub.broker.Administer(v.name)
	if e != nil {
		return e
	}
	defer c.Close()
	if c.State() != v.state {
		return errors.New("the vhost was deleted")
	}
	f(c)
	return nil
}

func (v *vhost) hasQueue(name string) bool {
	_, exists := v.hub.broker.Queue(v.name, name)
	return exists
}

func (v *vhost) deleteQueue(name string) error {
	return v.administer(func(c *broker.Conn) {
		if _, e := c.DeleteQueue(name, false, false); e != nil {
			v.hub.opt.Log.Warn("cannot delete the queue of an MQTT subscription", "queue", name, "vhost", v.name, "error", e)
		}
	})
}

// leaveShare removes members from a shared subscription. v.mu must be held, as for the next methods.
func (v *vhost) leaveShare(queue string, members int) {
	s := v.shareOf(queue)
	s.members -= members
	if s.members == 0 && (v.keepsSharedQueue(queue) || v.deleteQueue(queue) == nil) {
		v.forget(s.record)
		v.shares.Delete(queue)
	}
}

func (v *vhost) publishOfflineWill(s *sessionState) error {
	if s.will == nil {
		return nil
	}
	var refusal *broker.Error
	err := v.administer(func(c *broker.Conn) {
		var ch *broker.Channel
		if ch, refusal = c.Open(1, unconfirmed{}); refusal == nil {
			v.publishWill(s, c, ch)
		}
	})
	if refusal != nil { // no memory for a channel
		return refusal
	}
	return err
}

// publishWill needs v.mu only if the session has no owner.
func (v *vhost) publishWill(s *sessionState, c *broker.Conn, ch *broker.Channel) {
	p := s.will.publish()
	s.will = nil
	var err error
	if p.Retain {
		err = v.retain(p, s.id)
	}
	c.Limits().PublishesForBroker()
	e := ch.Publish(new(v.hub.newPublish(ch, p, s.origin())))
	if err = errors.Join(err, endpoint.Err(e)); err != nil {
		v.hub.opt.Log.Warn("cannot publish or retain a will", "client_id", s.shortID, "vhost", v.name, "error", err)
	}
}

func (v *vhost) stats() (s Stats) {
	v.mu.Lock()
	s.Sessions, s.OfflineSessions = v.sessions.Len(), v.sessions.Len()-len(v.online)
	v.mu.Unlock()
	v.retained.mu.Lock()
	defer v.retained.mu.Unlock()
	s.RetainedMessages, s.RetainedBytes = v.retained.topics.Len(), v.retained.bytes
	return s
}

// unconfirmed is the sink of a channel that only publishes, without confirms.
type unconfirmed struct{}

func (unconfirmed) Deliver(*broker.Delivery)                  {}
func (unconfirmed) Confirm(uint64, bool)                      {}
func (unconfirmed) Nack(uint64, *broker.Error)                {}
func (unconfirmed) Return(uint64, *message.Message)           {}
func (unconfirmed) Cancelled(*broker.Consumer, *broker.Error) {}
func (unconfirmed) Committed()                                {}
func (unconfirmed) Answer([]byte)                             {}
