package kafkagroup

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

func (s *scene) offsetAt(p Partition, next int64) []Offset {
	return []Offset{{Partition: p, Stream: s.broker.KafkaTopic("/", p.Topic).Partitions[p.Index], Next: next}}
}

func (s *scene) commitTo(p Partition, member string, epoch int32, next int64) int16 {
	return s.Commit(&kmsg.OffsetCommitRequest{Group: "g", MemberID: member, Generation: epoch}, s.offsetAt(p, next))[0]
}

func (w *writer) commitPending(p Partition, member string, epoch int32, next int64) int16 {
	code, _ := w.CommitInTransaction(&kmsg.TxnOffsetCommitRequest{
		Version: firstImplicitGroup, TransactionalID: w.id, ProducerID: w.ID, ProducerEpoch: w.Epoch,
		Group: "g", MemberID: member, Generation: epoch,
	}, w.offsetAt(p, next)).Fields()
	return code
}

func TestAssignmentEpochsSurviveACrash(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.growTopic("t", 1)
		c, other := s.reader("c", "t"), s.reader("other", "t")
		commits := func(epoch int32) []int16 {
			return []int16{s.commitTo(Partition{"t", 0}, c.id, epoch, 1), s.commitTo(Partition{"t", 1}, c.id, epoch, 1)}
		}
		const stale = kafka.StaleMemberEpoch
		s.converge(1, c)
		first := c.epoch
		s.converge(4, c, other)
		s.equal("kept and revoked partition", commits(first), []int16{0, stale})
		other.stop()
		s.converge(2, c)
		s.crash()
		s.equal("kept and regained partition", commits(first), []int16{0, stale})

		m := s.groups["g"].consumers.byID[c.id]
		m.Since = nil
		s.groups["g"].saveConsumer(&m.record, &m.consumerState)
		s.crash()
		s.equal("earlier epoch with a record of an earlier release", commits(c.epoch-1), []int16{stale, stale})
		restored := c.epoch
		s.converge(4, c, s.reader("third", "t"))
		s.equal("that record's epoch after a rebalance", commits(restored), []int16{0, stale})
	})
}

func TestEpochOfARemovedMemberDoesNotRepeat(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		c := s.reader("c", "t")
		s.converge(1, s.reader("silent", "other"), c)
		old := c.epoch
		c.stop()
		s.crash()
		c.reset()
		s.converge(1, c)
		s.equal("commit from before it left", s.commitAs(c.id, old, 1), kafka.StaleMemberEpoch)
	})
}

func TestCommitsForPartitionsOfOthers(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		p := Partition{"t", 0}
		owner, c := s.reader("owner", "t"), s.reader("c", "t")
		s.converge(2, owner, c)
		w := s.writer("w")
		s.equal("the owner's transaction", w.commitPending(p, owner.id, owner.epoch, 9), 0)
		s.equal("commit during that transaction", s.commitTo(p, c.id, c.epoch, 1), 0)
		s.succeed(s.EndTransaction(w.id, w.Producer, true))
		s.equal("commit backward", []any{s.commitTo(p, c.id, c.epoch, 1), s.committed()}, `[0 [9 ""]]`)
		s.equal("commit forward", []any{s.commitTo(p, c.id, c.epoch, 10), s.committed()}, `[0 [10 ""]]`)
		s.equal("the owner's commit backward", []any{s.commitTo(p, owner.id, owner.epoch, 2), s.committed()}, `[0 [2 ""]]`)

		s.equal("transaction", w.commitPending(p, c.id, c.epoch, 11), kafka.IllegalGeneration)
		owner.stop()
		s.crash()
		s.equal("transaction between two owners", w.commitPending(p, c.id, c.epoch, 11), kafka.IllegalGeneration)
		s.equal("transaction without a member", w.commitPending(p, "", -1, 11), 0)
		s.growTopic("manual", 1)
		s.equal("transaction for a topic without subscribers", w.commitPending(Partition{"manual", 0}, c.id, c.epoch, 1), 0)
	})
}
