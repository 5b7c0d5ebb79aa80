// Package mqtt serves MQTT 3.1, 3.1.1 and 5.0 on the broker's exchanges and queues.
//
// A session has one queue, and each subscription is a binding of it. A shared subscription has a
// queue of its own. Everything else that must survive a restart is a record in the broker's State.
//
// QoS 2 is exactly once because each step commits atomically with its record, before the client
// hears of it: routing a message with its packet identifier, and taking a message off its queue with
// the identifier under which it will be sent.
package mqtt

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/monotonic"
)

// HubOptions configure MQTT on a broker. The zero value of a field selects its default.
type HubOptions struct {
	Exchange            string        // a topic exchange; "amq.topic"
	MaxSessionExpiry    time.Duration // 24 h; negative for no limit
	MaxSessions         int           // persistent sessions per vhost; 100,000
	MaxSubscriptions    int           // per session; limited only by memory
	MaxRetainedBytes    int64         // per vhost; 64 MiB
	MaxRetainedMessages int           // per vhost; no limit
	Prefetch            int           // unacknowledged messages per client; 128
	MemoryLimit         func() int64  // of the broker, or 0; may be nil
	RabbitMQTopics      bool          // map topics to routing keys as RabbitMQ does
	SystemInterval      time.Duration // between updates of the $SYS topics; 10 s; negative for none
	Version             string        // of the broker
	Log                 *slog.Logger
}

// Hub holds the sessions and retained messages of one broker. It is safe for concurrent use.
type Hub struct {
	broker             *broker.Broker
	opt                HubOptions
	exchange           []byte
	mapping            mapping
	started            time.Time
	retainedBytes      atomic.Int64 // in all vhosts
	subscriptionMemory atomic.Int64 // likewise
	sweeping           sync.Mutex   // the outermost lock
	background         sync.WaitGroup

	mu        sync.Mutex // a leaf that guards the remaining fields
	vhosts    map[broker.State]*vhost
	timer     *time.Timer
	due       int64 // monotonic ms at which the timer fires; 0 if it is not set
	notBefore int64 // monotonic ms; keeps sweeps to a small share of the CPU
	closed    bool
}

// Open restores the MQTT state of a broker. Close the hub before the broker.
func Open(b *broker.Broker, o HubOptions) (*Hub, error) {
	o.Exchange, o.MaxSessionExpiry = cmp.Or(o.Exchange, "amq.topic"), cmp.Or(o.MaxSessionExpiry, 24*time.Hour)
	o.MaxSessions, o.SystemInterval = cmp.Or(o.MaxSessions, 100_000), cmp.Or(o.SystemInterval, 10*time.Second)
	o.MaxRetainedBytes, o.Prefetch = cmp.Or(o.MaxRetainedBytes, 64<<20), min(cmp.Or(o.Prefetch, 128), math.MaxUint16)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	h := &Hub{broker: b, opt: o, exchange: []byte(o.Exchange), started: time.Now(), vhosts: map[broker.State]*vhost{}}
	if o.RabbitMQTopics {
		h.mapping = rabbitMQ
	}
	if err := h.load(); err != nil {
		h.Close()
		return nil, err
	}
	h.sweep()
	b.CountRetainedWith(h.countRetained)
	b.LoadRestoredWith("MQTT", h.loadRestored)
	return h, nil
}

// load holds off sweeps, because vhost.load works without vhost.mu.
func (h *Hub) load() error {
	h.sweeping.Lock()
	defer h.sweeping.Unlock()
	for _, name := range h.broker.VHosts() {
		if state, _ := h.broker.State(name); len(state.Records()) > 0 {
			if err := h.vhost(name, state).load(); err != nil {
				return fmt.Errorf("vhost '%s': %w", name, err)
			}
		}
	}
	return nil
}

// loadRestored shares the vhost only afterwards, because vhost.load works without vhost.mu.
func (h *Hub) loadRestored(name string, state broker.State) error {
	v := h.newVHost(name, state)
	err := v.load()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.vhosts[state] = v
	h.setTimer(monotonic.Millis())
	return err
}

// Close stops the expiry of sessions and the publishing of delayed wills.
func (h *Hub) Close() {
	h.sweeping.Lock()
	defer h.sweeping.Unlock()
	h.mu.Lock()
	h.closed = true
	if h.timer != nil {
		h.timer.Stop()
	}
	h.mu.Unlock()
	h.background.Wait()
}

// inBackground runs f on a goroutine that Close waits for. It returns false if the hub is closed.
func (h *Hub) inBackground(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.background.Go(f)
	}
	return !h.closed
}

func (h *Hub) maxExpiry() uint32 {
	if h.opt.MaxSessionExpiry < 0 {
		return math.MaxUint32
	}
	return uint32(min(h.opt.MaxSessionExpiry/time.Second, math.MaxUint32))
}

// memoryLimit returns 0 if there is no limit.
func (h *Hub) memoryLimit() int64 {
	if h.opt.MemoryLimit == nil {
		return 0
	}
	return max(h.opt.MemoryLimit(), 0)
}

func (h *Hub) vhost(name string, state broker.State) *vhost {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.vhosts[state] == nil {
		h.vhosts[state] = h.newVHost(name, state)
		h.setTimer(monotonic.Millis() + idleSweep)
	}
	return h.vhosts[state]
}

func (h *Hub) newVHost(name string, state broker.State) *vhost {
	v := &vhost{hub: h, name: name, state: state, online: map[*client]struct{}{}}
	v.retained.total = &h.retainedBytes
	v.subscriptionMemory.total = &h.subscriptionMemory
	return v
}

// liveVHosts returns the vhosts that exist, and forgets the others.
func (h *Hub) liveVHosts() []*vhost {
	h.mu.Lock()
	all := slices.Collect(maps.Values(h.vhosts))
	h.mu.Unlock()
	return slices.DeleteFunc(all, func(v *vhost) bool {
		if current, _ := h.broker.State(v.name); current == v.state {
			return false
		}
		v.retained.clear()
		v.subscriptionMemory.release()
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.vhosts, v.state)
		return true
	})
}

// idleSweep is the longest time between sweeps, in ms. They also release deleted vhosts.
const idleSweep = 600_000

// schedule asks for a sweep at the given time in Unix ms, unless that is 0. Each sweep reads the
// clock again, and schedules what is not due yet.
func (h *Hub) schedule(at int64) {
	if at != 0 {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.setTimer(monotonic.Millis() + min(at-h.broker.Now(), idleSweep))
	}
}

// setTimer takes a monotonic time. h.mu is held.
func (h *Hub) setTimer(at int64) {
	if at = max(at, h.notBefore); h.closed || h.due != 0 && h.due <= at {
		return
	}
	if h.timer != nil {
		h.timer.Stop()
	}
	h.due, h.timer = at, time.AfterFunc(time.Duration(at-monotonic.Millis())*time.Millisecond, h.sweep)
}

// sweep publishes the wills that are due and deletes what has expired.
func (h *Hub) sweep() {
	h.sweeping.Lock()
	defer h.sweeping.Unlock()
	start := monotonic.Millis()
	h.mu.Lock()
	h.due = 0
	skip := h.closed || start < h.notBefore
	if skip {
		h.setTimer(h.notBefore)
	}
	h.mu.Unlock()
	if skip {
		return
	}
	for _, v := range h.liveVHosts() {
		v.sweep()
		h.schedule(h.broker.Now() + idleSweep)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	end := monotonic.Millis()
	h.notBefore = end + min(20*(end-start), 5000)
}

// Stats are the totals of all vhosts.
type Stats struct {
	Sessions, OfflineSessions, RetainedMessages int
	RetainedBytes                               int64
}

// Stats returns the current totals.
func (h *Hub) Stats() (s Stats) {
	for _, v := range h.liveVHosts() {
		one := v.stats()
		s.Sessions += one.Sessions
		s.OfflineSessions += one.OfflineSessions
		s.RetainedMessages += one.RetainedMessages
		s.RetainedBytes += one.RetainedBytes
	}
	return s
}
