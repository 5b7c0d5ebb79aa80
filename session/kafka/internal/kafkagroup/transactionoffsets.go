package kafkagroup

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// firstImplicitGroup is the version of TxnOffsetCommit that adds its group to the transaction.
const firstImplicitGroup = 5

// CommitInTransaction adds offsets to the open transaction of the sender of r. It stores all or none.
func (c *Coordinator) CommitInTransaction(r *kmsg.TxnOffsetCommitRequest, offsets []Offset) *kafka.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, e := c.find(r.TransactionalID, Producer{r.ProducerID, r.ProducerEpoch})
	switch {
	case e != nil:
		return WithoutFenced(e)
	case !validID(r.Group):
		return kafka.Errorf(kafka.InvalidGroupID, "a group name must be UTF-8 and not empty")
	case !t.groups[r.Group] && r.Version < firstImplicitGroup:
		return errNotAdded
	}
	if code := c.checkMember(r, offsets); code != 0 {
		return kafka.Errorf(c.preciseCode(r, code), "the consumer is not the current owner of these partitions in group '%s'; abort the transaction", r.Group)
	}
	added, growth := map[groupPartition]*offset{}, 0
	for i := range offsets {
		o := newOffset(&offsets[i])
		if len(o.metadata) > maxMetadata {
			return kafka.Errorf(kafka.OffsetMetadataTooLarge, "an offset's metadata can have at most %d bytes", maxMetadata)
		}
		o.order = c.nextOrder()
		added[groupPartition{r.Group, offsets[i].Partition}] = o
		if g := c.groups[r.Group]; g == nil || g.offsets[offsets[i].Partition] == nil {
			growth += o.memory()
		}
	}
	if !c.fits(r.Group, growth) { // the commit cannot be refused
		return kafka.Errorf(kafka.InvalidCommitOffsetSize, "group '%s' has reached its memory limit", r.Group)
	}
	c.create(r.Group).touch() // as in Kafka, the group can now be deleted, and does not expire
	next := t.including(nil, r.Group)
	next.offsets = merged(t.offsets, added)
	return t.update(next)
}

// checkMember fences a consumer that has lost its partitions. A client need not name its consumer.
func (c *Coordinator) checkMember(r *kmsg.TxnOffsetCommitRequest, offsets []Offset) (code int16) {
	g := c.groups[r.Group]
	switch {
	case r.Generation < 0 && r.MemberID == "" && r.InstanceID == nil:
		return 0
	case r.Generation < 0 && (g == nil || g.state == Empty):
		return 0
	case g == nil:
		return kafka.IllegalGeneration
	case g.consumers != nil:
		return g.consumers.checkTransactionalCommit(r.MemberID, r.InstanceID, r.Generation, offsets)
	}
	_, code = g.current(r.MemberID, r.InstanceID, r.Generation)
	return code
}

// preciseCode tells the causes of ILLEGAL_GENERATION apart for the producers that know their codes.
func (c *Coordinator) preciseCode(r *kmsg.TxnOffsetCommitRequest, code int16) int16 {
	const firstPrecise = 6
	switch g := c.groups[r.Group]; {
	case code != kafka.IllegalGeneration || r.Version < firstPrecise:
	case g == nil:
		return kafka.GroupIDNotFound
	case g.consumers != nil:
		return kafka.StaleMemberEpoch
	}
	return code
}

// superseded reports whether the group has committed an offset that was sent after that of a
// transaction. As in Kafka, the order of sending counts, not that of committing.
func (c *Coordinator) superseded(key groupPartition, pending *offset) bool {
	g := c.groups[key.group]
	return g != nil && g.offsets[key.Partition] != nil && pending.order != 0 && g.offsets[key.Partition].order > pending.order
}

// dropPending removes offsets of a group from the open transactions, whose commits would otherwise
// undo a deletion.
func (c *Coordinator) dropPending(group string, match func(Partition) bool) (code int16) {
	for _, t := range slices.Collect(maps.Values(c.transactions.open)) {
		if !t.groups[group] {
			continue
		}
		next := t.transactionState
		next.offsets = maps.Clone(t.offsets)
		maps.DeleteFunc(next.offsets, func(key groupPartition, _ *offset) bool { return key.group == group && match(key.Partition) })
		if len(next.offsets) < len(t.offsets) && t.update(next) != nil {
			return kafka.CoordinatorNotAvailable
		}
	}
	return 0
}
