package kafkagroup

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// maxMetadata limits the text that a client stores with an offset. It is Kafka's default.
const maxMetadata = 4096

// Partition identifies a partition of a topic.
type Partition struct {
	Topic string
	Index int32
}

// Offset is a committed offset.
type Offset struct {
	Partition
	Stream   *broker.Queue // nil only in OffsetsTopic, which lists of offsets omit
	Next     int64         // the offset that the group reads next
	Metadata string
	Unstable bool // an open transaction may replace it
}

// offset belongs to one incarnation of a stream. It is void once that is deleted.
type offset struct {
	stream   string // empty in OffsetsTopic
	streamID uint64
	next     int64
	metadata string
	order    uint64 // in which the coordinator received it; 0 in the records of earlier releases
	record   broker.RecordID
	queue    *broker.Queue // nil if the stream was gone when the offset was restored
}

func newOffset(o *Offset) *offset {
	if o.Stream == nil {
		return &offset{next: o.Next, metadata: o.Metadata}
	}
	return &offset{stream: o.Stream.Name(), streamID: o.Stream.Stream().ID(), next: o.Next, metadata: o.Metadata, queue: o.Stream}
}

func (o *offset) memory() int { return objectMemory + len(o.stream) + len(o.metadata) }

func (o *offset) void() bool { return o.stream != "" && (o.queue == nil || o.queue.Stream().Removed()) }

func (g *group) viewOffset(p Partition) Offset {
	o := g.offsets[p]
	return Offset{Partition: p, Stream: o.queue, Next: o.next, Metadata: o.metadata, Unstable: g.c.isUnstable(g.id, p)}
}

func (c *Coordinator) isUnstable(group string, p Partition) bool {
	return c.transactions.unstable[groupPartition{group, p}] > 0
}

func (g *group) setOffset(p Partition, o *offset) {
	if old := g.offsets[p]; old != nil {
		g.account(-old.memory())
	}
	g.offsets[p] = o
	g.account(o.memory())
	g.logOffset(p, o, g.lastUsed)
}

func (g *group) deleteOffset(p Partition) {
	if g.offsets[p] != nil {
		g.c.forget(g.takeOffset(p).record)
	}
}

// takeOffset removes an existing offset, but not its record.
func (g *group) takeOffset(p Partition) *offset {
	o := g.offsets[p]
	g.account(-o.memory())
	delete(g.offsets, p)
	g.logTombstone(p)
	return o
}

// Commit stores the offsets on behalf of the sender of r, and returns an error code for each.
func (c *Coordinator) Commit(r *kmsg.OffsetCommitRequest, offsets []Offset) (codes []int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpark()
	refusal := c.checkCommit(r, offsets)
	g := c.groups[r.Group]
	for i := range offsets {
		code := refusal
		ignored := code == 0 && g.hasConsumers() && g.consumers.ignoresCommit(r.MemberID, &offsets[i])
		if code == 0 && !ignored {
			code = c.commit(r.Group, &offsets[i])
		}
		codes = append(codes, code)
	}
	return codes
}

// Reset stores the offsets of an existing group without members. It stops at the first error.
func (c *Coordinator) Reset(id string, offsets []Offset) (code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	code = c.checkEmpty(id)
	for i := 0; code == 0 && i < len(offsets); i++ {
		code = c.commit(id, &offsets[i])
	}
	return code
}

func (c *Coordinator) checkCommit(r *kmsg.OffsetCommitRequest, offsets []Offset) (code int16) {
	g := c.groups[r.Group]
	switch {
	case !validID(r.Group):
		return kafka.InvalidGroupID
	case r.Generation < 0 && (g == nil || g.state == Empty): // a tool, or a manual assignment
		return 0
	case g == nil:
		return kafka.IllegalGeneration
	case g.consumers != nil:
		return g.consumers.checkCommit(r.MemberID, r.InstanceID, r.Generation, offsets)
	}
	m, code := g.current(r.MemberID, r.InstanceID, r.Generation)
	switch {
	case code != 0:
		return code
	case g.state == Completing: // the member does not know its new partitions yet
		return kafka.RebalanceInProgress
	}
	m.keepAlive()
	return 0
}

func (c *Coordinator) commit(id string, o *Offset) (code int16) {
	if len(o.Metadata) > maxMetadata {
		return kafka.OffsetMetadataTooLarge
	}
	c.groups[id].retireOffset(o.Partition)
	stored := newOffset(o)
	growth := stored.memory() + len(id)
	if g := c.groups[id]; g != nil && g.offsets[o.Partition] != nil {
		old := g.offsets[o.Partition]
		stored.record, growth = old.record, stored.memory()-old.memory()
		stored.order = old.order
		if *stored == *old && g.state != Empty && !c.isUnstable(id, o.Partition) { // idle consumers repeat their commits
			g.logOffset(o.Partition, old, c.hub.broker.Now()) // monitors take silence for a stopped consumer
			return 0
		}
	}
	if !c.fits(id, growth) {
		return kafka.InvalidCommitOffsetSize
	}
	g := c.create(id)
	g.touch()
	stored.order = c.nextOrder()
	if !g.saveOffset(o.Partition, stored) {
		return kafka.CoordinatorNotAvailable
	}
	g.setOffset(o.Partition, stored)
	return 0
}

func (c *Coordinator) nextOrder() uint64 {
	c.commits++
	return c.commits
}

// CheckFetch fences a member of the consumer protocol that asks for offsets. Tools name no member.
func (c *Coordinator) CheckFetch(q *kmsg.OffsetFetchRequestGroup) (code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[q.Group]
	if g == nil || g.consumers == nil || q.MemberID == nil || q.MemberEpoch < 0 {
		return 0
	}
	return g.consumers.checkFetch(*q.MemberID, q.MemberEpoch)
}

// Offset returns a group's committed offset for one partition. Without one, only Unstable is set.
func (c *Coordinator) Offset(id string, p Partition) (_ Offset, exists bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpark()
	g := c.groups[id]
	if g == nil || g.offsets[p] == nil || g.offsets[p].void() {
		return Offset{Unstable: c.isUnstable(id, p)}, false
	}
	return g.viewOffset(p), true
}

// AppendOffsets appends the committed offsets of a group in no order.
func (c *Coordinator) AppendOffsets(list []Offset, id string) []Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpark()
	g := c.groups[id]
	if g == nil {
		return list
	}
	list = slices.Grow(list, len(g.offsets))
	for p, o := range g.offsets {
		if o.queue != nil && !o.void() {
			list = append(list, g.viewOffset(p))
		}
	}
	return list
}

// Offsets returns the committed offsets of a group in order.
func (c *Coordinator) Offsets(id string) []Offset {
	list := c.AppendOffsets(nil, id)
	slices.SortFunc(list, func(a, b Offset) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index)) })
	return list
}

// DeleteOffsets deletes the offsets of topics that no member subscribes to. It returns an error code
// for the group, or else one for each partition.
func (c *Coordinator) DeleteOffsets(id string, partitions []Partition) (code int16, codes []int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpark()
	g := c.groups[id]
	if g == nil {
		return kafka.GroupIDNotFound, nil
	}
	subscribed, known := g.subscriptions()
	if !known {
		return kafka.NonEmptyGroup, nil
	}
	if code := c.dropPending(id, func(p Partition) bool { return !subscribed[p.Topic] && slices.Contains(partitions, p) }); code != 0 {
		return code, nil
	}
	codes = make([]int16, len(partitions))
	for i, p := range partitions {
		if subscribed[p.Topic] {
			codes[i] = kafka.GroupSubscribedToTopic
		} else {
			g.deleteOffset(p)
		}
	}
	return 0, codes
}

// subscriptions returns the topics of all members, if they are consumers.
func (g *group) subscriptions() (topics map[string]bool, known bool) {
	topics = map[string]bool{}
	if g.hasConsumers() {
		g.consumers.refreshTargets()
		for name := range g.consumers.topics {
			topics[name] = true
		}
	}
	for _, m := range g.members {
		var subscription kmsg.ConsumerMemberMetadata
		if g.protocolType != consumerProtocol || subscription.ReadFrom(m.Protocols[0].Metadata) != nil {
			return nil, false
		}
		for _, topic := range subscription.Topics {
			topics[topic] = true
		}
	}
	return topics, true
}
