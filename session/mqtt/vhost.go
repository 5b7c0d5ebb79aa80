package mqtt

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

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

	subscriptions, subscriptionMemory atomic.Int64

	mu          sync.Mutex // guards the remaining fields, and sessions that have no owner
	sessions    map[string]*sessionState
	shares      map[string]*share // by queue
	online      int
	persistent  int
	peakOnline  int
	closedBytes socketBytes // of the connections that have ended
}

// share is a shared subscription. Its queue is deleted when the last member leaves.
type share struct {
	members int
	record  broker.RecordID
}

func (v *vhost) shareOf(queue string) *share {
	if v.shares[queue] == nil {
		v.shares[queue] = new(share)
	}
	return v.shares[queue]
}

func (v *vhost) add(s *sessionState) {
	if v.sessions[s.id] = s; s.persistent {
		v.persistent++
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
	v.subscriptionMemory.Add(memory)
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
	s := v.shares[queue]
	if s.members -= members; s.members == 0 && v.deleteQueue(queue) == nil {
		v.forget(s.record)
		delete(v.shares, queue)
	}
}

// discard ends a session that has no owner.
func (v *vhost) discard(s *sessionState) error {
	if err := v.publishOfflineWill(s); err != nil {
		return err
	}
	if s.persistent {
		if err := v.deleteQueue(s.queue); err != nil {
			return err
		}
		v.forget(s.records()...)
		v.persistent--
	}
	for _, sub := range s.subscriptions.byFilter {
		v.countSubscription(s, sub, -1)
		if sub.sharedQueue != "" {
			v.leaveShare(sub.sharedQueue, 1)
		}
	}
	delete(v.sessions, s.id)
	return nil
}

// expire applies the deadlines of a session that has no owner, and schedules the next one.
func (v *vhost) expire(s *sessionState) (err error) {
	at := v.hub.broker.Now()
	if s.expiresAt() <= at {
		return v.discard(s)
	}
	if s.will != nil && s.dueAt() <= at {
		err = errors.Join(v.publishOfflineWill(s), v.save(s))
	}
	if err == nil {
		v.hub.schedule(s.dueAt())
	}
	return err
}

func (v *vhost) publishOfflineWill(s *sessionState) error {
	if s.will == nil {
		return nil
	}
	var refusal *broker.Error
	err := v.administer(func(c *broker.Conn) {
		var ch *broker.Channel
		if ch, refusal = c.Open(1, unconfirmed{}); refusal == nil {
			v.publishWill(s, ch)
		}
	})
	if refusal != nil { // no memory for a channel
		v.hub.schedule(v.hub.broker.Now() + 1000)
		return refusal
	}
	return err
}

// publishWill needs v.mu only if the session has no owner.
func (v *vhost) publishWill(s *sessionState, ch *broker.Channel) {
	p := s.will.publish()
	s.will = nil
	var err error
	if p.Retain {
		err = v.retain(p, s.id)
	}
	e := ch.Publish(new(v.hub.newPublish(ch, p, s.origin())))
	if err = errors.Join(err, endpoint.Err(e)); err != nil {
		v.hub.opt.Log.Warn("cannot publish or retain a will", "client_id", s.shortID, "vhost", v.name, "error", err)
	}
}

func (v *vhost) stats() (s Stats) {
	v.mu.Lock()
	s.Sessions, s.OfflineSessions = len(v.sessions), len(v.sessions)-v.online
	v.mu.Unlock()
	v.retained.mu.Lock()
	defer v.retained.mu.Unlock()
	s.RetainedMessages, s.RetainedBytes = v.retained.count, v.retained.bytes
	return s
}

func (v *vhost) sweep() {
	v.mu.Lock()
	for queue := range v.shares {
		v.leaveShare(queue, 0)
	}
	sessions := slices.Collect(maps.Values(v.sessions))
	v.mu.Unlock()
	for _, s := range sessions {
		if v.mu.Lock(); s.owner == nil && v.sessions[s.id] == s {
			v.logPostponed(s, v.expire(s))
		}
		v.mu.Unlock()
	}
	v.expireRetained()
}

func (v *vhost) logPostponed(s *sessionState, err error) {
	if err != nil {
		v.hub.opt.Log.Debug("MQTT session cleanup postponed", "client_id", s.shortID, "vhost", v.name, "reason", err)
	}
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
