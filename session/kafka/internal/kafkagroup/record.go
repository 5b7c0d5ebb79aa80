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

	// Since format 10.
	kindConsumer = "kafka.consumer"
	kindSettings = "kafka.settings"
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
	Rebalance    bool     `json:"rebalance,omitempty"` // the leader has not assigned the partitions yet

	UsesConsumerProtocol bool           `json:"consumer_protocol,omitempty"`
	Consumer             *consumerState `json:"consumer,omitempty"`
	Settings             *GroupSettings `json:"settings,omitempty"`
	Log                  *storedLog     `json:"log,omitempty"`

	Topic     string `json:"topic,omitempty"`
	Partition int32  `json:"partition,omitempty"`
	Stream    string `json:"stream,omitempty"`
	StreamID  uint64 `json:"stream_id,omitempty"`
	Offset    int64  `json:"offset,omitempty"`
	Metadata  []byte `json:"metadata,omitempty"`
	Order     uint64 `json:"order,omitempty"`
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

// save stores a group that is stable, empty or just downgraded.
func (g *group) save() {
	g.membersChanged()
	r := record{Kind: kindGroup, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol}
	r.UsesConsumerProtocol = g.consumers != nil
	r.Rebalance = g.state == Preparing
	for _, m := range g.members {
		r.Leader, r.Members = g.leader.ID, append(r.Members, m.Member)
	}
	if !g.replace(&g.record, r) {
		// Consumers must be able to continue on a full disk. After a restart they then join again,
		// but the members of an earlier generation must not return.
		g.forgetRecord()
	}
}

func (g *group) forgetRecord() {
	g.c.forget(g.record)
	g.record = 0
}

func (g *group) saveConsumer(id *broker.RecordID, s *consumerState) bool {
	return g.replace(id, record{Kind: kindConsumer, Generation: g.generation, Consumer: s})
}

func (g *group) saveOffset(p Partition, o *offset) bool { return g.replace(&o.record, o.stored(p)) }

// stored returns the offset's record without its group and its time.
func (o *offset) stored(p Partition) record {
	return record{
		Kind: kindOffset, Topic: p.Topic, Partition: p.Index, Stream: o.stream, StreamID: o.streamID,
		Offset: o.next, Metadata: []byte(o.metadata), Order: o.order,
	}
}

// restoreOffset reverses offset.stored.
func (c *Coordinator) restoreOffset(r *record) (Partition, *offset) {
	o := &offset{stream: r.Stream, streamID: r.StreamID, next: r.Offset, metadata: string(r.Metadata), order: r.Order}
	c.commits = max(c.commits, r.Order)
	o.queue = c.findStream(r.Stream, r.StreamID)
	return Partition{r.Topic, r.Partition}, o
}

// findStream returns nil if that incarnation of the stream has been deleted.
func (c *Coordinator) findStream(name string, id uint64) *broker.Queue {
	q, exists := c.hub.broker.Queue(c.vhost, name)
	if !exists || !q.IsStream() || q.Stream().ID() != id {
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
		switch {
		case r.Log != nil:
			c.restoreLog(*r.Log, id)
		case r.Settings != nil:
			c.forget(c.settings[r.Group].record) // if damage has lost its deletion
			c.settings[r.Group] = storedSettings{*r.Settings, id}
		case r.Kind == kindGroup, r.Kind == kindOffset, r.Consumer != nil:
			c.restore(&r, id)
		}
	}
	if c.topic.stored.InUse { // its readers need the deletions that precede their return
		c.startLog()
	}
	for _, g := range c.groups {
		g.renewSessions() // with the settings, which can be later records
		g.advance()
	}
	return nil
}

func (c *Coordinator) restoreGroup(r *record) *group {
	g := c.create(r.Group)
	g.lastUsed, g.usedAt = r.Time, time.Time{}
	c.byUse.MoveToBack(g.use)
	return g
}

// restore applies records oldest first.
func (c *Coordinator) restore(r *record, id broker.RecordID) {
	if r.Kind == kindOffset {
		p, o := c.restoreOffset(r)
		o.record = id
		if o.void() {
			c.park(groupPartition{r.Group, p}, o)
			return
		}
		g := c.restoreGroup(r)
		g.deleteOffset(p) // a parked offset and its successor are not replaced atomically
		g.setOffset(p, o)
		return
	}
	g := c.restoreGroup(r)
	if r.Consumer != nil && len(g.members) > 0 {
		if r.Consumer.Classic != nil { // a crash has interrupted an upgrade, so other members may be missing
			c.forget(id)
			return
		}
		g.forgetRecord()
	}
	// The group's earlier records remain if it has changed its protocol, or if a crash or damage has
	// lost their deletion.
	g.drop(func(*member) bool { return true })
	if r.Consumer != nil {
		g.generation = max(g.generation, r.Generation)
		r.Consumer.restoreSince(r.Generation)
		g.useConsumerProtocol().restore(*r.Consumer, id)
		return
	}
	c.forget(g.record)
	if g.consumers != nil {
		for _, m := range g.consumers.byID {
			g.consumers.discard(m)
		}
	}
	g.record, g.state, g.consumers = id, Empty, nil
	if r.UsesConsumerProtocol {
		g.useConsumerProtocol()
	}
	g.generation, g.protocolType, g.protocol = r.Generation, r.ProtocolType, r.Protocol
	for _, stored := range r.Members {
		m := g.add(stored)
		m.synced, g.state = true, Stable
		if m.ID == r.Leader {
			g.leader = m
		}
	}
	if r.Rebalance {
		g.rebalance()
	}
}
