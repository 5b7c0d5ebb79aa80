package kafkagroup

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const smallBudget = 32 << 10

func (s *scene) restartWith(limits Limits) {
	<-s.broker.Settled()
	s.limits = limits
	s.crash()
}

func TestIdleTransactionalIDsMakeWay(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.restartWith(Limits{Memory: smallBudget})
		s.commitAs("", -1, 1)
		open, connected, gone := s.writer("open"), s.writer("connected"), s.Connect()
		open.write("t", "a")
		s.Connect().Hold(connected.id)
		gone.Hold(s.writer("disconnected").id)
		gone.Close()
		for i := range 200 {
			s.elapse(time.Millisecond)
			s.writer(fmt.Sprint("sink-", i))
		}
		_, usage := s.Usage()
		s.equal("the budget holds, and IDs", []any{usage.Bytes <= smallBudget, usage.Count + int(usage.Evicted)}, "[true 203]")
		connected.write("t", "b")
		s.equal("a new consumer", s.reader("c", "t").beat(false), 0)
		s.crash()
		for id, want := range map[string]bool{"open": true, "connected": true, "disconnected": false, "sink-100": false, "sink-150": true} {
			_, exists := s.Transaction(id)
			s.equal(id+" exists", exists, want)
		}
		s.equal("offsets", len(s.committed()), 1)
	})
}

func TestAbandonedGroupsMakeWay(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.restartWith(Limits{Memory: smallBudget})
		commit := func(group string) {
			codes := s.Commit(&kmsg.OffsetCommitRequest{Group: group, Generation: -1}, []Offset{{Partition: Partition{"t", 0}, Stream: s.stream("t")}})
			s.equal("commit of "+group, codes, "[0]")
		}
		commit("g")
		s.converge(1, s.reader("c", "t"))
		for i := range 200 {
			commit(fmt.Sprint("abandoned-", i))
			if i%40 == 0 {
				commit("occasional")
				s.crash()
			}
		}
		s.equal("a new member", s.reader("new", "t").beat(false), 0)
		for group, want := range map[string]int{"g": 1, "occasional": 1, "abandoned-100": 0, "abandoned-160": 1} {
			s.equal("offsets of "+group, len(s.Offsets(group)), want)
		}
	})
}

func TestExpiryFollowsTheLimits(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.restartWith(Limits{TransactionalIDExpiry: 2 * time.Second, OffsetExpiry: 6 * time.Second})
		s.commitAs("", -1, 1)
		s.writer("w")
		for _, want := range []string{"[1 1]", "[0 1]", "[0 1]", "[0 0]"} {
			s.elapse(2 * time.Second)
			s.equal("IDs and groups", []int{len(s.Transactions(false)), len(s.Groups())}, want)
		}
	})
}
