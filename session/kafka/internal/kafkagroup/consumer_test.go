package kafkagroup

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

const consumerSession = 45 * time.Second

// reader follows the consumer protocol as a client does. Its heartbeats omit unchanged fields.
type reader struct {
	s        *scene
	id       string
	instance *string
	assignor *string
	topics   []string
	classic  *classicClient // if set, it follows the classic protocol instead

	connection    *Connection
	epoch         int32
	owned, wanted ownership // wanted is nil once it has been applied
	acknowledge   bool
	delta         bool      // the last heartbeat succeeded
	confirmed     time.Time // when it sent that heartbeat
	toldAt        time.Time // of the oldest assignment that it has not applied
}

func (s *scene) reader(id string, topics ...string) *reader {
	return &reader{s: s, id: id, topics: topics}
}

func (c *reader) request() *kmsg.ConsumerGroupHeartbeatRequest {
	r := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: "g", MemberID: c.id, InstanceID: c.instance, MemberEpoch: c.epoch, RebalanceTimeoutMillis: -1,
	}
	if !c.delta {
		r.RebalanceTimeoutMillis, r.SubscribedTopicNames, r.ServerAssignor = int32(rebalanceTimeout.Milliseconds()), c.topics, c.assignor
	}
	if !c.delta || c.acknowledge {
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for p := range c.owned {
			r.Topics = append(r.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: p.topic, Partitions: []int32{p.index}})
		}
	}
	return r
}

// beat sends a heartbeat. The disk has a change before its response, unless that is lost.
func (c *reader) beat(lost bool) (code int16) {
	if c.classic != nil {
		return c.classic.step(lost)
	}
	if !c.delta {
		c.connection = c.s.Connect()
	}
	r, e := c.s.ConsumerHeartbeat(c.request(), Client{Connection: c.connection}, nil)
	c.delta = false
	switch {
	case lost:
		return 0
	case e != nil:
		<-c.s.state.Settled()
		c.reset()
		return e.Code
	case r.Assignment != nil:
		<-c.s.state.Settled()
		if c.wanted == nil {
			c.toldAt = c.confirmed
		}
		c.wanted = ownership{}
		for _, t := range r.Assignment.Topics {
			for _, index := range t.Partitions {
				c.wanted[ownedPartition{t.TopicID, index}] = true
			}
		}
	}
	c.epoch, c.delta, c.acknowledge, c.confirmed = r.MemberEpoch, true, false, time.Now()
	return 0
}

func (c *reader) reset() {
	c.epoch, c.owned, c.wanted, c.delta = joinEpoch, nil, nil, false
	if c.classic != nil {
		c.classic.reset()
	}
}

// applyAssignment can be several heartbeats late, as the callbacks of an application can.
func (c *reader) applyAssignment() {
	if c.wanted != nil {
		c.acknowledge = true
		c.owned, c.wanted = c.wanted, nil
	}
}

// checkTimeouts gives up the partitions as soon as the broker may have removed the member.
func (c *reader) checkTimeouts() {
	if time.Since(c.confirmed) >= rebalanceTimeout || (c.wanted != nil || c.acknowledge) && time.Since(c.toldAt) >= rebalanceTimeout {
		c.reset()
	}
}

func (c *reader) stop() {
	if c.classic != nil {
		c.classic.stop()
		return
	}
	c.owned, c.wanted, c.epoch = nil, nil, leaveEpoch
	if c.instance != nil {
		c.epoch = pauseEpoch
	}
	c.beat(true)
}

func (s *scene) converge(rounds int, readers ...*reader) {
	for range rounds {
		for _, c := range readers {
			c.beat(false)
			c.applyAssignment()
		}
		s.elapse(time.Second)
	}
}

// growTopic creates a topic or adds partitions. The change is not on disk yet.
func (s *scene) growTopic(name string, added int) {
	s.administer(func(c *broker.Conn) {
		change := c.PlanCreateKafkaTopic(name, added, nil)
		if t := c.KafkaTopic(name); t != nil {
			change = c.PlanAddKafkaPartitions(t, len(t.Partitions)+added)
		}
		s.equal("growing the topic", change.Run() == nil, true)
	})
}

func TestMemberThatDoesNotRevokeIsRemoved(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		s.growTopic("t", 1)
		stuck, other := s.reader("stuck", "t"), s.reader("other", "t")
		s.converge(2, stuck)
		for range rebalanceTimeout / time.Second {
			other.beat(false)
			s.equal("heartbeat, and the other's partitions", []any{stuck.beat(false), len(other.wanted)}, "[0 0]")
			s.equal("commit during the revocation", s.commitAs(stuck.id, stuck.epoch, 1), 0)
			s.elapse(time.Second)
		}
		s.converge(1, other)
		s.equal("the other's partitions", len(other.owned), 2)
		s.equal("commit of the removed member", s.commitAs(stuck.id, stuck.epoch, 1), kafka.UnknownMemberID)
	})
}

func TestStaticMemberStopsWithoutItsInstanceID(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		old, successor := s.reader("old", "t"), s.reader("successor", "t")
		old.instance, successor.instance = new("static"), new("static")
		s.converge(1, old)
		old.instance, old.epoch = nil, pauseEpoch
		s.equal("errors, and the successor's partitions", []any{old.beat(false), successor.beat(false), len(successor.wanted)}, "[0 0 1]")
	})
}

func TestUnseenRevocationReleasesNothing(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		s.growTopic("t", 1)
		slow, other := s.reader("slow", "t"), s.reader("other", "t")
		slow.beat(false) // it has not applied this assignment yet
		other.beat(false)
		slow.beat(true)
		slow.beat(true) // reports no partitions
		slow.applyAssignment()
		s.converge(1, other)
		s.equal("partitions", []int{len(slow.owned), len(other.owned)}, "[2 0]")
		s.converge(2, slow, other)
		s.equal("partitions after the revocation", []int{len(slow.owned), len(other.owned)}, "[1 1]")
	})
}

func TestFrozenBrokerKeepsItsMembers(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		s.converge(1, s.reader("c", "t"))
		g, due := s.groups["g"], time.Now().Add(consumerSession)
		g.stopTimer()
		s.elapse(2 * consumerSession)
		g.onTimer(due)
		s.equal("members after the pause", len(s.Group("g").Members), 1)
		s.elapse(consumerSession)
		s.equal("members without a further heartbeat", len(s.Group("g").Members), 0)
	})
}

func TestGroupChangesItsProtocolAcrossCrashes(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.commitAs("", -1, 7)
		for range 2 {
			classic, modern := s.newConsumer(nil), s.reader("modern", "t")
			s.run(5*time.Second, classic)
			s.crash()
			s.equal("type, and a member of the other", []any{s.Group("g").Type, modern.beat(false)}, []any{ClassicType, kafka.UnsupportedVersion})
			s.Leave("g", classic.id, nil)
			s.converge(1, modern)
			s.crash()
			refusal := (<-s.newConsumer(nil).responses).(*kmsg.JoinGroupResponse)
			s.equal("type, and a member of the other", []any{s.Group("g").Type, refusal.ErrorCode}, []any{ConsumerType, kafka.InconsistentGroupProtocol})
			modern.stop()
			s.crash()
			s.equal("stopped group", []any{s.Group("g").Type, s.Group("g").State, s.committed(), len(s.state.Records())}, `[consumer Empty [7 "\xff"] 2]`)
		}
	})
}

func TestGroupHasItsOwnSessionTimeout(t *testing.T) {
	for _, crash := range []bool{false, true} {
		play(t, onDisk, func(s *scene) {
			c := s.reader("c", "t")
			s.converge(2, c)
			s.succeed(s.ConfigureGroup("g", false, func(g *GroupSettings) *kafka.Error {
				g.SessionTimeout = sessionTimeout
				return nil
			}))
			c.beat(false)
			if crash {
				s.crash()
			}
			s.elapse(sessionTimeout - time.Millisecond)
			s.equal("members before the timeout", len(s.Group("g").Members), 1)
			s.elapse(time.Millisecond)
			s.equal("members", len(s.Group("g").Members), 0)
		})
	}
}
