package kafkagroup

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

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
	case !t.groups[r.Group]:
		return errNotAdded
	}
	if code := c.checkMember(r); code != 0 {
		return kafka.Errorf(code, "the consumer is not a current member of group '%s'; abort the transaction", r.Group)
	}
	added, growth := map[groupPartition]*offset{}, 0
	for i := range offsets {
		o := newOffset(&offsets[i])
		if len(o.metadata) > maxMetadata {
			return kafka.Errorf(kafka.OffsetMetadataTooLarge, "an offset's metadata can have at most %d bytes", maxMetadata)
		}
		added[groupPartition{r.Group, offsets[i].Partition}] = o
		if g := c.groups[r.Group]; g == nil || g.offsets[offsets[i].Partition] == nil {
			growth += o.memory()
		}
	}
	if !c.fits(r.Group, growth) { // the commit cannot be refused
		return kafka.Errorf(kafka.InvalidCommitOffsetSize, "group '%s' has reached its memory limit", r.Group)
	}
	next := t.transactionState
	next.offsets = merged(t.offsets, added)
	return t.update(next)
}

// checkMember fences a consumer that has lost its partitions. A client need not name its consumer.
func (c *Coordinator) checkMember(r *kmsg.TxnOffsetCommitRequest) (code int16) {
	g := c.groups[r.Group]
	switch {
	case r.Generation < 0 && r.MemberID == "" && r.InstanceID == nil:
		return 0
	case r.Generation < 0 && (g == nil || g.state == Empty):
		return 0
	case g == nil:
		return kafka.IllegalGeneration
	}
	_, code = g.current(r.MemberID, r.InstanceID, r.Generation)
	return code
}
