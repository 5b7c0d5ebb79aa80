// Package kafkagroup coordinates Kafka consumer groups, and keeps their committed offsets. With the
// classic protocol (group.go), the clients assign the partitions, so eager and cooperative rebalancing
// are the same here. With the consumer protocol (consumergroup.go), the broker assigns them. It also does
// so while a group has members of both (mixedgroup.go, conversion.go).
//
// Offsets and the members of each completed rebalance are records of the vhost's broker.State. A
// group therefore continues without a rebalance after a restart or a failover. The caller checks
// permissions, and holds each response back with broker.Conn.AwaitState.
//
// The package also coordinates transactions (transaction.go), because they commit offsets.
//
// All methods are safe for any goroutine. One mutex guards each vhost's groups. Callbacks run with it
// held, and must not block.
package kafkagroup

import (
	"container/list"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// InitialDelay is how long the first rebalance of an empty group waits. Consumers that start together
// then need only one. kafka-python also depends on it: it joins before it has the topic's metadata,
// and can lose the assignment of the second rebalance that this would cause.
const InitialDelay = 500 * time.Millisecond

// Hub has the coordinators of one broker.
type Hub struct {
	broker       *broker.Broker
	log          *slog.Logger
	initialDelay time.Duration
	limits       Limits

	mu     sync.Mutex // taken before a coordinator's
	vhosts map[broker.State]*Coordinator
	timer  *time.Timer
	closed bool
}

// Open restores the groups that the broker recovered. Their members have one session timeout to reconnect.
func Open(b *broker.Broker, log *slog.Logger, initialDelay time.Duration, limits Limits) (*Hub, error) {
	h := &Hub{broker: b, log: log, initialDelay: initialDelay, limits: limits.WithDefaults(), vhosts: map[broker.State]*Coordinator{}}
	for _, name := range b.VHosts() {
		if state, _ := b.State(name); len(state.Records()) > 0 {
			if err := h.Coordinator(name, state).load(); err != nil {
				h.Close()
				return nil, fmt.Errorf("vhost '%s': %w", name, err)
			}
		}
	}
	h.endOrphans()
	b.LoadRestoredWith(broker.ProtocolKafka, func(name string, state broker.State) error {
		if err := h.Coordinator(name, state).load(); err != nil {
			return err
		}
		h.endOrphans() // the trash may have evicted the records before the streams
		return nil
	})
	b.CountGroupMembersWith(h.membersOf)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timer = time.AfterFunc(h.limits.sweepInterval(), h.sweep)
	return h, nil
}

// Close stops all timers. The records remain for the next start.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	if h.timer != nil {
		h.timer.Stop()
	}
	for _, c := range h.vhosts {
		c.close()
	}
}

// Coordinator returns the coordinator of a vhost.
func (h *Hub) Coordinator(vhost string, state broker.State) *Coordinator {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.vhosts[state] == nil {
		h.vhosts[state] = &Coordinator{
			hub: h, vhost: vhost, state: state,
			groups: map[string]*group{}, changed: map[*group]struct{}{}, settings: map[string]storedSettings{},
			parked: parkedOffsets{byStream: map[uint64]map[groupPartition]*offset{}},
		}
		h.vhosts[state].transactions.init()
	}
	return h.vhosts[state]
}

// sweep does not hold the lock during a vhost's sweep, because every login takes it.
func (h *Hub) sweep() {
	h.mu.Lock()
	all := slices.Collect(maps.Values(h.vhosts))
	h.mu.Unlock()
	for _, c := range all {
		if current, _ := h.broker.State(c.vhost); current == c.state {
			c.sweep(h.broker.Now(), time.Now())
			c.expireTransactionalIDs(h.broker.Now(), time.Now())
			c.expireLog()
			continue
		}
		c.close()
		h.mu.Lock()
		delete(h.vhosts, c.state)
		h.mu.Unlock()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.timer.Reset(h.limits.sweepInterval())
	}
}

// Coordinator has the groups of one vhost.
type Coordinator struct {
	hub   *Hub
	vhost string
	state broker.State

	connections atomic.Uint64 // so far

	mu       sync.Mutex
	groups   map[string]*group
	settings map[string]storedSettings
	byUse    list.List // of *group, least recently used first
	memory   int       // of the groups
	evicted  uint64    // groups
	commits  uint64    // the highest offset.order
	closed   bool

	transactions transactions
	topic        offsetsTopic
	parked       parkedOffsets

	// See sweep.
	changed    map[*group]struct{}
	deletions  uint64 // of streams, as of the last sweep
	nextExpiry int64  // Unix ms before which no unchanged group expires
}

func (c *Coordinator) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, g := range c.groups {
		g.stopTimer()
	}
	for _, t := range c.transactions.open {
		t.timer.Stop()
	}
}

// validID requires UTF-8, because names are stored as JSON.
func validID(id string) bool { return id != "" && utf8.ValidString(id) }

// The remaining methods require c.mu, unless they are exported.

func (c *Coordinator) create(id string) *group {
	if c.groups[id] == nil {
		g := &group{c: c, id: id, state: Empty}
		g.use = c.byUse.PushBack(g)
		g.touch()
		g.invited, g.offsets = map[string]time.Time{}, map[Partition]*offset{}
		c.groups[id] = g
		g.account(objectMemory + len(id))
	}
	return c.groups[id]
}

func (c *Coordinator) remove(g *group) {
	records := []broker.RecordID{g.record}
	for _, o := range g.offsets {
		records = append(records, o.record)
	}
	c.forget(records...)
	g.logRemoval()
	g.stopTimer()
	g.account(-g.memory)
	delete(c.groups, g.id)
	delete(c.changed, g)
	c.byUse.Remove(g.use)
}

// Delete removes a group without members, and its offsets, including those in open transactions.
func (c *Coordinator) Delete(id string) (code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	code = c.checkEmpty(id)
	if code == 0 {
		code = c.dropPending(id, func(Partition) bool { return true })
	}
	if code == 0 {
		c.remove(c.groups[id])
		c.deleteParked(id)
	}
	return code
}

func (c *Coordinator) checkEmpty(id string) (code int16) {
	c.unpark()
	switch g := c.groups[id]; {
	case g == nil:
		return kafka.GroupIDNotFound
	case g.state != Empty:
		return kafka.NonEmptyGroup
	}
	return 0
}
