package mqtt

import (
	"runtime"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// SessionView describes a session for operators.
type SessionView struct {
	User          string
	Connection    *broker.ConnInfo // nil while the client is offline
	Queue         string           // exists only after a subscription that is not shared
	Persistent    bool
	Expiry        uint32 // seconds after a disconnect
	Disconnected  int64  // Unix ms; 0 while the client is connected
	Prefetch      int    // 0 while the client is offline
	Will          *WillView
	Subscriptions int
}

// WillView describes a will without its payload, which only subscribers may read.
type WillView struct {
	Topic  string
	QoS    byte
	Retain bool
	Delay  uint32 // seconds
	Size   int
}

// SubscriptionView describes a subscription for operators.
type SubscriptionView struct {
	Filter, Queue              string
	QoS                        byte
	NoLocal, RetainAsPublished bool
	ID                         uint32
}

// findVHost returns nil if MQTT has not been used in the vhost.
func (h *Hub) findVHost(state broker.State) *vhost {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.vhosts[state]
}

// ClientIDs returns the sorted client IDs of a vhost's sessions whose user passes keep.
func (h *Hub) ClientIDs(vhost string, keep func(user string) bool) []string {
	state, _ := h.broker.State(vhost)
	v := h.findVHost(state)
	if v == nil {
		return nil
	}
	ids := make([]string, 0, v.stats().Sessions)
	v.eachSession(func(s *sessionState) {
		if keep(s.user) {
			ids = append(ids, s.id)
		}
	})
	return ids
}

// sessionBatch is the number of sessions that an operator's request visits before clients get vhost.mu.
const sessionBatch = 512

// eachSession visits the sessions in the order of their client IDs, with v.mu held.
func (v *vhost) eachSession(visit func(*sessionState)) {
	for position, more := "", true; more; runtime.Gosched() {
		more = false
		visited := 0
		v.mu.Lock()
		v.sessions.Ascend(position, func(id string, s *sessionState) bool {
			if visited == sessionBatch {
				position = id
				more = true
				return false
			}
			visit(s)
			visited++
			return true
		})
		v.mu.Unlock()
	}
}

// inspect calls f with a session whose subscriptions cannot change, and reports whether it exists.
func (h *Hub) inspect(vhost, clientID string, f func(*sessionState)) bool {
	state, _ := h.broker.State(vhost)
	v := h.findVHost(state)
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.session(clientID)
	if s == nil {
		return false
	}
	if s.owner != nil {
		s.owner.Lock()
		defer s.owner.Outbox.Unlock()
	}
	f(s)
	return true
}

// Session describes the session of a client ID.
func (h *Hub) Session(vhost, clientID string) (view SessionView, exists bool) {
	exists = h.inspect(vhost, clientID, func(s *sessionState) {
		view = SessionView{User: s.user, Queue: s.queue, Persistent: s.persistent}
		view.Subscriptions = s.subscriptions.byFilter.Len()
		// The session's own expiry and will belong to the reader of a connected client.
		if c := s.owner; c != nil {
			view.Connection = &c.Info
			view.Prefetch = c.window
			view.Expiry = c.expiry
			view.Will = describeWill(c.will, c.expiry)
			return
		}
		view.Expiry = s.expiry
		view.Disconnected = s.disconnected
		view.Will = describeWill(s.will, s.expiry)
	})
	return view, exists
}

func describeWill(m *storedMessage, sessionExpiry uint32) *WillView {
	if m == nil {
		return nil
	}
	delay, _ := m.Properties.Number(wire.WillDelay)
	return &WillView{Topic: m.Topic, QoS: m.QoS, Retain: m.Retain, Delay: min(delay, sessionExpiry), Size: len(m.Payload)}
}

// Subscriptions returns the first limit subscriptions of a session, ordered by filter.
func (h *Hub) Subscriptions(vhost, clientID string, limit int) []SubscriptionView {
	var all []*subscription
	var queue string
	h.inspect(vhost, clientID, func(s *sessionState) {
		for _, sub := range s.subscriptions.byFilter.Scan {
			if len(all) >= limit {
				break
			}
			all = append(all, sub)
		}
		queue = s.queue
	})
	views := make([]SubscriptionView, len(all))
	for i := range views {
		sub := all[i]
		views[i] = SubscriptionView{
			Filter: sub.filter, Queue: queue, QoS: sub.options.QoS(), ID: sub.id,
			NoLocal: sub.options.NoLocal(), RetainAsPublished: sub.options.RetainAsPublished(),
		}
		if sub.sharedQueue != "" {
			views[i].Queue = sub.sharedQueue
		}
	}
	return views
}
