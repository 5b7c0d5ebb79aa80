package kafkagroup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/firemq/firemq/broker"
)

// The kinds of records in a vhost's broker.State. They are part of data format 5.
const (
	kindGroup  = "kafka.group"
	kindOffset = "kafka.offset"
)

// record is stored as one line of JSON that starts with its kind, like those of other protocols.
type record struct {
	Kind  string `json:"kind"`
	Group string `json:"group"`
	Time  int64  `json:"time"` // Unix ms

	Generation   int32    `json:"generation,omitempty"`
	ProtocolType string   `json:"protocol_type,omitempty"`
	Protocol     string   `json:"protocol,omitempty"`
	Leader       string   `json:"leader,omitempty"`
	Members      []Member `json:"members,omitempty"`

	Topic     string `json:"topic,omitempty"`
	Partition int32  `json:"partition,omitempty"`
	Stream    string `json:"stream,omitempty"`
	StreamID  uint64 `json:"stream_id,omitempty"`
	Offset    int64  `json:"offset,omitempty"`
	Metadata  []byte `json:"metadata,omitempty"`
}

func encodeRecord(r any) []byte {
	line, err := json.Marshal(r)
	if err != nil {
		panic("BUG: kafkagroup: " + err.Error())
	}
	return append(line, '\n')
}

var recordPrefix = []byte(`{"kind":"kafka.`)

// replace stores r instead of the record *id, and reports whether it did.
func (g *group) replace(id *broker.RecordID, r record) bool {
	r.Group, r.Time = g.id, g.lastUsed
	next, e := g.c.state.Update(encodeRecord(r), *id)
	if e != nil {
		g.c.hub.log.Warn("cannot store consumer group", "group", g.id, "vhost", g.c.vhost, "error", e)
		return false
	}
	*id = next
	return true
}

// forget deletes records. That fails only if the vhost is gone, and they with it.
func (c *Coordinator) forget(ids ...broker.RecordID) { _, _ = c.state.Update(nil, ids...) }

// save stores a group that is stable or empty.
func (g *group) save() {
	r := record{Kind: kindGroup, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol}
	for _, m := range g.members {
		r.Leader, r.Members = g.leader.ID, append(r.Members, m.Member)
	}
	if !g.replace(&g.record, r) {
		// Consumers must be able to continue on a full disk. After a restart they then join again,
		// but the members of an earlier generation must not return.
		g.c.forget(g.record)
		g.record = 0
	}
}

func (g *group) saveOffset(p Partition, o *offset) bool { return g.replace(&o.record, o.stored(p)) }

// stored returns the offset's record without its group and its time.
func (o *offset) stored(p Partition) record {
	return record{
		Kind: kindOffset, Topic: p.Topic, Partition: p.Index, Stream: o.stream, StreamID: o.streamID,
		Offset: o.next, Metadata: []byte(o.metadata),
	}
}

// restoreOffset reverses offset.stored.
func (c *Coordinator) restoreOffset(r *record) (Partition, *offset) {
	o := &offset{stream: r.Stream, streamID: r.StreamID, next: r.Offset, metadata: string(r.Metadata)}
	o.queue = c.findStream(r.Stream, r.StreamID)
	return Partition{r.Topic, r.Partition}, o
}

// findStream returns nil if that incarnation of the stream has been deleted.
func (c *Coordinator) findStream(name string, id uint64) *broker.Queue {
	q, exists := c.hub.broker.Queue(c.vhost, name)
	if !exists || !q.IsStream() || q.StreamID() != id {
		return nil
	}
	return q
}

func (c *Coordinator) load() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range c.state.Recovered() {
		var r record
		encoded, err := c.state.Read(id)
		if bytes.HasPrefix(encoded, recordPrefix) {
			err = json.Unmarshal(encoded, &r)
		}
		if err == nil && r.Kind == kindTransaction {
			err = c.restoreTransaction(encoded, id)
		}
		if err != nil {
			return fmt.Errorf("read consumer group record %d: %w", id, err)
		}
		if r.Kind == kindGroup || r.Kind == kindOffset {
			c.restore(&r, id)
		}
	}
	for _, g := range c.groups {
		g.advance()
	}
	return nil
}

// restore applies records oldest first.
func (c *Coordinator) restore(r *record, id broker.RecordID) {
	g := c.create(r.Group)
	g.lastUsed, g.usedAt = r.Time, time.Time{}
	if r.Kind == kindOffset {
		p, o := c.restoreOffset(r)
		o.record = id
		g.setOffset(p, o)
		return
	}
	if g.record != 0 { // damage has lost the deletion of its predecessor
		c.forget(g.record)
		g.drop(func(*member) bool { return true })
	}
	g.record, g.state = id, Empty
	g.generation, g.protocolType, g.protocol = r.Generation, r.ProtocolType, r.Protocol
	for _, stored := range r.Members {
		m := g.add(stored)
		m.synced, g.state = true, Stable
		if m.ID == r.Leader {
			g.leader = m
		}
	}
}
