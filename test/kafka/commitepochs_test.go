package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// consumerCommitEpochs sends commits that have crossed a rebalance. Transactions commit partition 0.
func consumerCommitEpochs(s *scene) {
	s.create(1)
	moving := s.named("moving")
	moving.create(1)
	x := s.epochTransactor("a", time.Minute)
	a, b := s.member("a", nil), s.member("b", nil)
	a.SubscribedTopicNames = []string{s.name, moving.name}
	a.awaitPartitions(2)
	first := a.MemberEpoch
	a.SubscribedTopicNames = []string{s.name}
	s.await("error, and a new epoch", "[0 true]", func() any { return []any{a.beat(), a.MemberEpoch > first} })
	s.wantCode("commit of the kept partition", a.conn.commit("a", first, 0, ""), nil)
	s.wantCode("transaction with the kept partition", x.sendOffset(9, "a", first), nil)
	s.wantCode("EndTxn", x.end(true), nil)

	b.SubscribedTopicNames = []string{moving.name}
	b.awaitPartitions(1)
	before := b.MemberEpoch
	a.leave()
	b.SubscribedTopicNames = []string{s.name, moving.name}
	b.awaitPartitions(2)
	s.wantCode("commit from before the assignment", b.conn.commit("b", before, 0, ""), kerr.StaleMemberEpoch)
	s.wantCode("transaction from before the assignment", x.sendOffset(1, "b", before), kerr.IllegalGeneration)
	s.await("offset", 9, func() any { return x.groupOffset(true) })
}

// A Java consumer that exceeds max.poll.interval.ms leaves, and can join again with its old partitions.
// Apache Kafka accepts both of its commits.
func TestReturningMemberCannotDuplicateOutput(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "events")
	s.create(1)
	slow, owner := s.member("slow", nil), s.member("owner", nil)
	slow.awaitPartitions(1)
	slow.leave()
	owner.awaitPartitions(1)
	slow = s.member("slow", nil)
	slow.awaitPartitions(0)
	var codes []int16
	for _, m := range []*rawMember{owner, slow} {
		x := s.epochTransactor(m.MemberID, time.Minute)
		x.writeImplicitly(0, "output")
		code := x.sendOffset(9, m.MemberID, m.MemberEpoch)
		s.wantCode("EndTxn", x.end(code == 0), nil)
		codes = append(codes, code)
	}
	s.equal("errors of both transactions", codes, []int16{0, kerr.IllegalGeneration.Code})
	s.wantCode("commit of offset 1", slow.conn.commit("slow", slow.MemberEpoch, 0, ""), nil)
	s.equal("offsets", s.committed(s.name), "map[0:9]")
	s.awaitCommitted(0, 4, "output")
}
