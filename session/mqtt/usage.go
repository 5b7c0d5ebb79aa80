package mqtt

import (
	"slices"
	"strings"
)

// Usage and OfflineQueue are aliases of unnamed types, so that the metrics package can declare the
// same types without importing this package.

// Usage is what one vhost uses of the MQTT quotas.
type Usage = struct {
	VHost                           string
	PersistentSessions, MaxSessions int
	RetainedBytes, MaxRetainedBytes int64
	// MaxTotalRetainedBytes limits all vhosts together. It is 0 without a memory limit.
	MaxTotalRetainedBytes int64
}

// OfflineQueue is a queue that collects messages for clients that may be disconnected.
type OfflineQueue = struct {
	Queue    string
	ClientID string // empty for a shared subscription
	User     string
	// Unix ms; 0 for a shared subscription. Expires is also 0 if the session never expires.
	Disconnected, Expires int64
}

// Usage lists the vhosts that MQTT clients have used, by name.
func (h *Hub) Usage() (list []Usage) {
	for _, v := range h.liveVHosts() {
		u := Usage{
			VHost: v.name, MaxSessions: h.opt.MaxSessions, RetainedBytes: v.stats().RetainedBytes,
			MaxRetainedBytes: h.opt.MaxRetainedBytes, MaxTotalRetainedBytes: h.memoryLimit() / 8,
		}
		v.mu.Lock()
		u.PersistentSessions = v.persistent
		v.mu.Unlock()
		list = append(list, u)
	}
	slices.SortFunc(list, func(a, b Usage) int { return strings.Compare(a.VHost, b.VHost) })
	return list
}

// OfflineQueues lists, in no order, the queues of a vhost's disconnected sessions and of all its
// shared subscriptions. A shared subscription is offline if its queue has no consumer.
func (h *Hub) OfflineQueues(name string) []OfflineQueue {
	state, _ := h.broker.State(name)
	v := h.findVHost(state)
	if v == nil {
		return nil
	}
	v.mu.Lock()
	shares, offline := v.shares.Copy(), v.sessions.Len()-len(v.online)
	v.mu.Unlock()
	list := make([]OfflineQueue, 0, shares.Len()+offline)
	for queue := range shares.Scan {
		list = append(list, OfflineQueue{Queue: queue})
	}
	v.eachSession(func(s *sessionState) {
		if s.owner != nil {
			return
		}
		q := OfflineQueue{Queue: s.queue, ClientID: s.id, User: s.user, Disconnected: s.disconnected}
		if s.expiry != neverExpires {
			q.Expires = s.expiresAt()
		}
		list = append(list, q)
	})
	return list
}

// neverExpires is the session expiry interval that MQTT 5 reserves for no expiry.
const neverExpires = 1<<32 - 1
