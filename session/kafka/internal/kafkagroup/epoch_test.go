package kafkagroup

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRepeatedEndAcrossACrashAndTheLastEpoch(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		w := s.writer("w")
		w.Epoch = math.MaxInt16 - 2
		s.transactions.byID[w.id].producer = w.Producer
		for range 3 {
			w.write("t", "v")
			next, e := s.EndEpoch(w.id, w.Producer, true)
			s.succeed(e)
			s.crash()
			repeated, e := s.EndEpoch(w.id, w.Producer, true)
			s.succeed(e)
			s.equal("the producer after a repeated commit", repeated, next)
			s.succeed(s.EndTransaction(w.id, w.Producer, true))
			w.Producer = next
			clear(w.sequences)
		}
		s.equal("epoch and values", []any{w.Epoch, s.readCommitted("t")}, "[1 map[0:v 2:v 4:v]]")
	})
}

func TestOrderOfOffsetsSurvivesACrash(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		member, w := s.reader("c", "t"), s.writer("w")
		s.converge(1, member)
		s.commitAs(member.id, member.epoch, 9)
		r := &kmsg.TxnOffsetCommitRequest{Version: 5, TransactionalID: w.id, ProducerID: w.ID, ProducerEpoch: w.Epoch, Group: "g", Generation: -1}
		s.succeed(s.CommitInTransaction(r, []Offset{{Partition: Partition{"t", 0}, Stream: s.stream("t"), Next: 7}}))
		s.crash()
		s.commitAs(member.id, member.epoch, 9) // the same value, but later than the transaction's
		s.crash()
		s.succeed(s.EndTransaction(w.id, w.Producer, true))
		s.equal("offset", s.Offsets("g")[0].Next, 9)
	})
}
