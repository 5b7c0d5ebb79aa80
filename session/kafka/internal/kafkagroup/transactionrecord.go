package kafkagroup

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file stores and restores transactions. Its methods require c.mu, except for endOrphans.

// kindTransaction is part of data format 8.
const kindTransaction = "kafka.transaction"

// transactionRecord is the stored form of a transactionState.
type transactionRecord struct {
	Kind     string   `json:"kind"`
	ID       string   `json:"transactional_id"`
	Time     int64    `json:"time"` // Unix ms, like Started
	Producer Producer `json:"producer"`
	Previous Producer `json:"previous"`
	Timeout  int64    `json:"timeout"` // ms
	State    string   `json:"state"`
	Started  int64    `json:"started,omitempty"`

	Partitions []partitionRecord `json:"partitions,omitempty"`
	Groups     []string          `json:"groups,omitempty"`
	Offsets    []record          `json:"offsets,omitempty"`
}

type partitionRecord struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Stream    string `json:"stream"`
	StreamID  uint64 `json:"stream_id"`
}

// merged returns the union of two maps, and changes neither.
func merged[K comparable, V any](old, added map[K]V) map[K]V {
	if len(added) == 0 {
		return old
	}
	all := make(map[K]V, len(old)+len(added))
	maps.Copy(all, old)
	maps.Copy(all, added)
	return all
}

func (s *transactionState) encode(id string) []byte {
	r := transactionRecord{
		Kind: kindTransaction, ID: id, Time: s.lastUsed, Producer: s.producer, Previous: s.previous,
		Timeout: s.timeout.Milliseconds(), State: s.state, Started: s.started, Groups: slices.Collect(maps.Keys(s.groups)),
	}
	for q, p := range s.partitions {
		r.Partitions = append(r.Partitions, partitionRecord{p.Topic, p.Index, q.Name(), q.Stream().ID()})
	}
	for key, o := range s.offsets {
		stored := o.stored(key.Partition)
		stored.Group = key.group
		r.Offsets = append(r.Offsets, stored)
	}
	return encodeRecord(r)
}

func (s *transactionState) estimateMemory(id string) int {
	n := 2*objectMemory + len(id)
	for _, p := range s.partitions {
		n += objectMemory + len(p.Topic)
	}
	for group := range s.groups {
		n += objectMemory + len(group)
	}
	for _, o := range s.offsets {
		n += o.memory()
	}
	return n
}

// update stores a state that needs no markers.
func (t *transaction) update(next transactionState) *kafka.Error {
	c := t.c
	if !t.fits(next.estimateMemory(t.id)) {
		return errTooLarge
	}
	next.lastUsed = c.hub.broker.Now()
	record, e := c.state.Update(next.encode(t.id), t.record)
	if e != nil {
		return errNotStored
	}
	begins := next.state == Ongoing && t.state != Ongoing
	t.appending.Lock()
	t.apply(next, record)
	t.appending.Unlock()
	if begins {
		t.startTimer(t.timeout)
	}
	return nil
}

// end stores the markers of the open transaction, the offsets if it commits, and the next state.
func (t *transaction) end(commit bool, next transactionState) *kafka.Error {
	c := t.c
	next.lastUsed = c.hub.broker.Now()
	change := broker.TransactionEnd{
		Marker:  kafka.Marker{Producer: t.producer.ID, Epoch: t.producer.Epoch, Commit: commit},
		Streams: slices.Collect(maps.Keys(t.partitions)),
		Add:     [][]byte{next.encode(t.id)}, Drop: []broker.RecordID{t.record},
	}
	var committed []groupPartition
	for key, o := range t.offsets {
		gone := o.void() && c.state.StreamByID(o.streamID) == nil
		if !commit || gone || c.superseded(key, o) {
			continue
		}
		c.groups[key.group].retireOffset(key.Partition)
		stored := o.stored(key.Partition)
		stored.Group, stored.Time = key.group, next.lastUsed
		committed, change.Add = append(committed, key), append(change.Add, encodeRecord(stored))
		if g := c.groups[key.group]; g != nil && g.offsets[key.Partition] != nil && !o.void() {
			change.Drop = append(change.Drop, g.offsets[key.Partition].record)
		}
	}
	t.appending.Lock()
	defer t.appending.Unlock()
	records, e := c.state.EndTransaction(&change)
	if e != nil {
		return errNotStored
	}
	for i, key := range committed {
		o, g := t.offsets[key], c.create(key.group)
		o.record = records[1+i]
		g.touch()
		if o.void() {
			g.retireOffset(key.Partition)
			c.park(key, o)
		} else {
			g.setOffset(key.Partition, o)
		}
	}
	t.timer.Stop()
	t.apply(next, records[0])
	return nil
}

// apply replaces the state, and updates the coordinator's indexes. It also requires t.appending.
func (t *transaction) apply(next transactionState, record broker.RecordID) {
	all := &t.c.transactions
	delete(all.open, t.producer.ID)
	for key := range t.offsets {
		decrement(all.unstable, key)
		decrement(all.pending, key.group)
	}
	if next.producer != t.producer {
		clear(t.newestConnection[:])
	}
	t.transactionState, t.record, t.usedAt = next, record, time.Now()
	all.byID[t.id] = t
	all.byUse.update(t)
	if t.state == Ongoing {
		all.open[t.producer.ID] = t
	}
	for key := range t.offsets {
		all.unstable[key]++
		all.pending[key.group]++
	}
	memory := t.estimateMemory(t.id)
	all.memory += memory - t.memory
	t.memory = memory
}

func decrement[K comparable](counts map[K]int, key K) {
	counts[key]--
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// restoreTransaction applies records oldest first. An open transaction keeps its deadline.
func (c *Coordinator) restoreTransaction(encoded []byte, id broker.RecordID) error {
	var r transactionRecord
	if err := json.Unmarshal(encoded, &r); err != nil {
		return err
	}
	s := transactionState{
		producer: r.Producer, previous: r.Previous, timeout: time.Duration(r.Timeout) * time.Millisecond,
		state: r.State, started: r.Started, lastUsed: r.Time,
	}
	if s.state == Ongoing {
		s.partitions, s.groups, s.offsets = map[*broker.Queue]Partition{}, map[string]bool{}, map[groupPartition]*offset{}
		c.restoreContent(&s, &r)
	}
	t := c.transactions.byID[r.ID]
	if t == nil {
		t = &transaction{c: c, id: r.ID}
	}
	c.forget(t.record) // if damage has lost its deletion
	t.apply(s, id)
	t.usedAt = time.Time{}
	if s.state == Ongoing {
		elapsed := time.Duration(max(c.hub.broker.Now()-s.started, 0)) * time.Millisecond
		t.startTimer(s.timeout - min(elapsed, s.timeout))
	}
	return nil
}

func (c *Coordinator) restoreContent(s *transactionState, r *transactionRecord) {
	for _, p := range r.Partitions {
		if q := c.state.StreamByID(p.StreamID); q != nil { // one in the trash gets its marker too
			s.partitions[q] = Partition{p.Topic, p.Partition}
		}
	}
	for _, group := range r.Groups {
		s.groups[group] = true
	}
	for i := range r.Offsets {
		p, o := c.restoreOffset(&r.Offsets[i])
		c.create(r.Offsets[i].Group)
		s.offsets[groupPartition{r.Offsets[i].Group, p}] = o
	}
}

// AbortRestored aborts the open transactions that began before a restore at the given Unix ms, and
// fences their producers. Those have ended them since the backup, and would otherwise commit the old
// records with their next transaction.
func (h *Hub) AbortRestored(restoredAt int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.vhosts {
		c.mu.Lock()
		for _, t := range slices.Collect(maps.Values(c.transactions.open)) {
			if t.started < restoredAt && t.fence(noProducer) == nil {
				h.log.Warn("aborted a Kafka transaction that was open in the restored backup", "transactional_id", t.id, "vhost", c.vhost)
			}
		}
		c.mu.Unlock()
	}
}

// endOrphans aborts the transactions that are open in a stream, but not in the coordinator. Only
// damage leaves one, and it would stop the stream's committed readers for ever.
func (h *Hub) endOrphans() {
	h.broker.OpenKafkaTransactions(func(vhost string, q *broker.Queue, producer int64) {
		state, exists := h.broker.State(vhost)
		if !exists {
			return
		}
		c := h.Coordinator(vhost, state)
		c.mu.Lock()
		defer c.mu.Unlock()
		if t := c.transactions.open[producer]; t != nil {
			for added := range t.partitions {
				if added.Stream().ID() == q.Stream().ID() { // a restored stream is another Queue
					return
				}
			}
		}
		if !q.Stream().HasOpenTransaction(producer) { // it has just timed out
			return
		}
		_, e := state.EndTransaction(&broker.TransactionEnd{Marker: kafka.Marker{Producer: producer}, Streams: []*broker.Queue{q}})
		if e == nil {
			h.log.Error("aborted a Kafka transaction whose state was lost; its records remain readable with read_uncommitted",
				"queue", q.Name(), "vhost", vhost, "producer_id", producer)
		}
	})
}
