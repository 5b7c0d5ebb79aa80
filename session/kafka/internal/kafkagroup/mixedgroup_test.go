package kafkagroup

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// classicPair starts a classic group in which two cooperative members share six partitions.
func (s *scene) classicPair() (first, second *reader) {
	s.growTopic("a", 6)
	first = s.reader("", "a").useClassic(true)
	second = s.reader("", "a").useClassic(true)
	s.converge(6, first, second)
	s.equal("group", s.summary(), "[classic Stable 2]")
	return first, second
}

func (s *scene) summary() []any {
	g := s.Group("g")
	return []any{g.Type, g.State, len(g.Members)}
}

func TestInterruptedUpgradeIsUndone(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.classicPair()
		states, err := s.groups["g"].convertMembers()
		s.check(err)
		s.groups["g"].saveConsumer(&new(consumerMember).record, &states[0])
		s.crash()
		s.equal("group and records", []any{s.summary(), len(s.state.Records())}, "[[classic Stable 2] 1]")
	})
}

func TestUpgradeDuringACooperativeRevocation(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		slow, other := s.classicPair()
		third, modern := s.reader("", "a").useClassic(true), s.reader("modern", "a")
		for slow.wanted == nil {
			slow.beat(false)
			s.converge(1, other, third)
		}
		s.converge(10, modern, other, third)
		s.exclusiveOwners([]*reader{slow, other, third, modern})
		s.converge(10, slow, modern, other, third)
		s.equal("group", s.summary(), "[consumer Stable 4]")
	})
}

// Apache Kafka fails a JoinGroup request that is pending during a conversion, and librdkafka then
// reports an error to the application.
func TestUpgradeCompletesAPendingJoin(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		first, second := s.classicPair()
		third, modern := s.reader("", "a").useClassic(true), s.reader("modern", "a")
		s.equal("first join", third.beat(false), kafka.MemberIDRequired)
		third.beat(false)
		s.equal("pending join and group", []any{third.classic.responses != nil, s.summary()}, "[true [classic PreparingRebalance 3]]")
		id := third.id
		s.equal("heartbeat", modern.beat(false), 0)
		s.equal("join", []any{third.beat(false), third.classic.joined != nil, third.id}, []any{0, true, id})
		s.converge(10, first, second, third, modern)
		s.equal("group", s.summary(), "[consumer Stable 4]")
	})
}

func TestConversionsSurviveACrash(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		first, second := s.classicPair()
		modern := s.reader("modern", "a")
		s.converge(8, modern, first, second)
		s.crash()
		s.equal("heartbeats and group", []any{first.beat(false), modern.beat(false), s.summary()}, "[0 0 [consumer Stable 3]]")
		modern.stop()
		s.converge(4, first, second)
		s.crash()
		s.equal("group and records", []any{s.summary(), len(s.state.Records())}, "[[classic PreparingRebalance 2] 1]")
		s.equal("commit", s.commitAs(first.id, first.epoch, 1), 0)
		s.converge(12, first, second)
		s.equal("group and partitions", []any{s.summary(), len(first.owned), len(second.owned)}, "[[classic Stable 2] 3 3]")
	})
}

func TestClassicMemberThatDoesNotJoinIsRemoved(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		stuck, other := s.classicPair()
		modern := s.reader("modern", "a")
		modern.beat(false)
		for range rebalanceTimeout / time.Second {
			s.equal("heartbeat", s.Heartbeat(&kmsg.HeartbeatRequest{Group: "g", MemberID: stuck.id, Generation: stuck.epoch}), kafka.RebalanceInProgress)
			s.converge(1, modern, other)
		}
		stuck.classic.stable = false
		s.equal("late join", stuck.beat(false), kafka.UnknownMemberID)
	})
}

func TestOlderNodePreventsMixing(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.format = 11 // the last without mixed groups
		s.crash()
		first, second := s.classicPair()
		modern := s.reader("modern", "a")
		s.equal("heartbeat and group", []any{modern.beat(false), s.summary()}, []any{kafka.UnsupportedVersion, "[classic Stable 2]"})
		first.stop()
		second.stop()
		first.reset()
		s.equal("heartbeat and join", []int16{modern.beat(false), first.beat(false)}, []int16{0, kafka.InconsistentGroupProtocol})
	})
}
