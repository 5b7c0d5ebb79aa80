package mqtt

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// The name of a session's queue is RabbitMQ's, so that its permissions and policies apply.
const (
	queuePrefix = policy.SessionQueuePrefix
	qos0Suffix  = "qos0"
	qos1Suffix  = "qos1"
	maxQueueID  = message.MaxName - len(queuePrefix) - len(qos1Suffix)
)

// sessionState is what outlives a connection. It belongs to its owner's reader, or to the holder of
// vhost.mu while it has no owner.
type sessionState struct {
	id         string // immutable, like shortID and persistent
	shortID    string // in the queue's name and in headers
	persistent bool

	// Guarded by vhost.mu.
	owner    *client
	user     string
	queue    string    // the owner may read it without the lock
	waiting  []*client // to take the session over, or for its end
	deadline int64     // in vhost.deadlines; 0 while it has an owner or is ending
	ending   bool      // a goroutine deletes it

	expiry       uint32 // seconds
	disconnected int64  // Unix ms; 0 while connected
	will         *storedMessage
	record       broker.RecordID
	memory       int64                      // of the subscriptions
	received     map[uint16]broker.RecordID // QoS 2 messages that await PUBREL
	unwatch      func()                     // stops watchQueue; may be nil

	// Deliveries use these, so the owner changes them with its outbox locked.
	subscriptions subscriptionSet
	highestQoS    byte // ever granted
	// restricted is set for good when a subscription is denied. The queue can then have messages that the
	// user may not read, also after an UNSUBSCRIBE.
	restricted bool
	flights    flights
}

func newSession(id string, persistent bool, expiry uint32) *sessionState {
	s := &sessionState{id: id, shortID: abbreviate(id, maxQueueID), persistent: persistent, expiry: expiry}
	s.queue = s.queueName(qos1Suffix)
	return s
}

func (s *sessionState) queueName(suffix string) string { return queuePrefix + s.shortID + suffix }

func (s *sessionState) queueOf(sub *subscription) string { return cmp.Or(sub.sharedQueue, s.queue) }

func (s *sessionState) expiresAt() int64 { return s.disconnected + 1000*int64(s.expiry) }

func (s *sessionState) willDelay() uint32 {
	delay, _ := s.will.Properties.Number(wire.WillDelay)
	return min(delay, s.expiry)
}

// dueAt returns the next deadline of a disconnected session.
func (s *sessionState) dueAt() int64 {
	if s.will == nil {
		return s.expiresAt()
	}
	return s.disconnected + 1000*int64(s.willDelay())
}

// origin returns the client ID that the session's messages carry, if they need one.
func (s *sessionState) origin() string {
	if s.subscriptions.noLocal > 0 {
		return s.shortID
	}
	return ""
}

func (s *sessionState) markReceived(id uint16, record broker.RecordID) {
	if s.received == nil {
		s.received = map[uint16]broker.RecordID{}
	}
	s.received[id] = record
}

// recordCount is an upper bound of the records of a persistent session.
func (s *sessionState) recordCount() int {
	return len(s.received) + s.subscriptions.byFilter.Len() + len(s.flights.slots) + 1
}

// records lists the session's own record last, because a restart needs it while any other exists.
func (s *sessionState) records() []broker.RecordID {
	ids := slices.AppendSeq(make([]broker.RecordID, 0, s.recordCount()), maps.Values(s.received))
	for _, sub := range s.subscriptions.byFilter.Scan {
		ids = append(ids, sub.record)
	}
	for _, f := range s.flights.slots {
		ids = append(ids, f.record)
	}
	return append(ids, s.record)
}

// wakeWaiting lets the waiting clients try again, or ends them with err. vhost.mu must be held.
func (s *sessionState) wakeWaiting(err error) {
	for _, next := range s.waiting {
		next.Unsuspend(func() error {
			if err != nil {
				return err
			}
			next.Conn.AwaitState() // a clean start promises that the old session is gone
			return next.attach(s.id, claim{})
		})
	}
	s.waiting = nil
}
