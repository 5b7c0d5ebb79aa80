package mqtt

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// The name of a session's queue is RabbitMQ's, so that its permissions and policies apply.
const (
	queuePrefix = "mqtt-subscription-"
	queueSuffix = "qos1"
	maxClientID = maxTopic - len(queuePrefix) - len(queueSuffix)
)

// sessionState is what outlives a connection. It belongs to its owner's reader, or to the holder of
// vhost.mu while it has no owner.
type sessionState struct {
	id         string // immutable, like persistent
	persistent bool

	// Guarded by vhost.mu.
	owner   *client
	user    string
	waiting []*client // to take the session over

	expiry       uint32 // seconds
	disconnected int64  // Unix ms; 0 while connected
	will         *storedMessage
	record       broker.RecordID
	received     map[uint16]broker.RecordID // QoS 2 messages that await PUBREL

	// Deliveries use these, so the owner changes them with its outbox locked.
	subscriptions []*subscription
	noLocal       bool // some subscription has that option
	highestQoS    byte // ever granted
	flights       flights
}

// subscription is immutable, except for wantsRetained.
type subscription struct {
	filter      string
	pattern     string // the binding key
	sharedQueue string // empty unless it is shared
	options     wire.SubscribeOptions
	id          uint32
	record      broker.RecordID

	since         uint64 // retained messages of a later version arrive through the binding
	wantsRetained bool   // not all retained messages have been sent
}

func queueOf(clientID string) string { return queuePrefix + clientID + queueSuffix }

func (s *sessionState) queue() string { return queueOf(s.id) }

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
	if s.noLocal {
		return s.id
	}
	return ""
}

func (s *sessionState) find(filter string) int {
	return slices.IndexFunc(s.subscriptions, func(sub *subscription) bool { return sub.filter == filter })
}

// summarize updates the fields that derive from the subscriptions.
func (s *sessionState) summarize() {
	s.noLocal = false
	for _, sub := range s.subscriptions {
		s.noLocal, s.highestQoS = s.noLocal || sub.options.NoLocal(), max(s.highestQoS, sub.options.QoS())
	}
}

func (s *sessionState) markReceived(id uint16, record broker.RecordID) {
	if s.received == nil {
		s.received = map[uint16]broker.RecordID{}
	}
	s.received[id] = record
}

func (s *sessionState) records() []broker.RecordID {
	ids := slices.AppendSeq([]broker.RecordID{s.record}, maps.Values(s.received))
	for _, sub := range s.subscriptions {
		ids = append(ids, sub.record)
	}
	for _, f := range s.flights.slots {
		ids = append(ids, f.record)
	}
	return ids
}
