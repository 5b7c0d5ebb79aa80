package kafkagroup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/seeded"
)

var simulatedTopics = []string{"a", "b", "c"}

// sentCommit is a commit that the network can deliver again at any time.
type sentCommit struct {
	topicPartition
	member string
	epoch  int32
	next   int64
}

// commitLog has the accepted commits. Each has a higher offset than those before it.
type commitLog struct {
	*scene
	sent   []sentCommit
	latest map[topicPartition]sentCommit
}

func (l *commitLog) deliver(c sentCommit) int16 {
	return l.commitTo(Partition{c.Name, c.index}, c.member, c.epoch, c.next)
}

// commitOwned commits a reader's partitions, which must succeed for a member of a consumerGroup.
func (l *commitLog) commitOwned(c *reader) {
	for _, p := range l.partitionsOf(simulatedTopics...) {
		if !c.owned.has(p) {
			continue
		}
		commit := sentCommit{p, c.id, c.epoch, int64(len(l.sent) + 1)}
		code := l.deliver(commit)
		if code == 0 {
			l.sent = append(l.sent, commit)
			l.latest[p] = commit
		} else if c.classic == nil {
			l.Fatalf("the commit %v of an owner failed with %d", commit, code)
		}
	}
}

// replay delivers the commits that a later owner has replaced, and checks that no offset moves back.
func (l *commitLog) replay() {
	for _, old := range l.sent {
		p := Partition{old.Name, old.index}
		if l.resolve(p) != old.topicPartition {
			continue
		}
		latest := l.latest[old.topicPartition]
		if old.member != latest.member {
			l.deliver(old)
		}
		if o, _ := l.Offset("g", p); o.Next != latest.next {
			l.Fatalf("the offset is %d after %v and the late commit %v", o.Next, latest, old)
		}
	}
}

// exclusiveOwners fails if two consumers read one partition.
func (s *scene) exclusiveOwners(readers []*reader) map[ownedPartition]*reader {
	s.Helper()
	owners := map[ownedPartition]*reader{}
	for _, c := range readers {
		for p := range c.owned {
			if owners[p] != nil {
				s.Fatalf("%s and %s both own %v", owners[p].id, c.id, p)
			}
			owners[p] = c
		}
	}
	return owners
}

// failOver loses the changes for which no response has waited, and all connections.
func (s *scene) failOver(rng *rand.Rand, readers []*reader) {
	stalled := make(chan struct{})
	<-s.state.Settled()
	s.onWrite.Store(new(func() { <-stalled }))
	for _, c := range readers {
		if rng.IntN(2) == 0 {
			c.beat(true)
		}
		c.delta = false
		if c.classic != nil {
			c.classic.disconnect()
		}
	}
	disk := s.disk.Crash(rng.Uint64())
	s.onWrite.Store(nil)
	close(stalled)
	s.stop()
	s.disk = disk
	s.start()
}

// simulateConsumers starts that percentage of its consumers with the classic protocol.
func (s *scene) simulateConsumers(rng *rand.Rand, classicPercent int) (living []*reader) {
	names := simulatedTopics
	commits := &commitLog{scene: s, latest: map[topicPartition]sentCommit{}}
	deploy := func(c *reader) {
		c.classic = nil
		if rng.IntN(100) < classicPercent {
			c.useClassic(rng.IntN(2) == 0)
		}
		c.reset()
	}
	subscription := func() []string { return names[rng.IntN(2) : 2+rng.IntN(2)] }
	for step := range 600 {
		i, id := rng.IntN(len(living)+1), fmt.Sprint("member", step)
		switch action := rng.IntN(100); {
		case i == len(living) && action < 30:
			c := s.reader(id, subscription()...)
			c.instance = []*string{nil, &id}[rng.IntN(2)]
			c.assignor = []*string{nil, new("range"), new("uniform")}[rng.IntN(3)]
			deploy(c)
			living = append(living, c)
		case i == len(living) && action < 45:
			s.growTopic(names[rng.IntN(3)], 1+rng.IntN(3))
		case i == len(living) && action < 48:
			s.administer(func(c *broker.Conn) {
				if t := c.KafkaTopic(names[rng.IntN(3)]); t != nil {
					c.PlanDeleteKafkaTopic(t).Run()
				}
			})
		case i == len(living) && action < 53:
			s.failOver(rng, living)
			commits.replay()
		case i == len(living):
			s.elapse(time.Duration(rng.IntN(5)) * time.Second)
		case action < 3: // it leaves or crashes
			living[i].stop()
			fallthrough
		case action < 5:
			living = slices.Delete(living, i, i+1)
		case action < 8: // it restarts
			living[i].stop()
			living[i].id = id
			deploy(living[i])
		case action < 10:
			living[i].topics, living[i].delta = subscription(), false
		case action >= 92:
			commits.commitOwned(living[i])
			commits.replay()
		case action < 70:
			living[i].beat(action < 18)
		default:
			living[i].applyAssignment()
		}
		for _, c := range living {
			c.checkTimeouts()
		}
		s.exclusiveOwners(living)
	}
	return living
}

func TestConsumerProtocolSimulation(t *testing.T) {
	seeded.Each(t, 20, 300, func(t *testing.T, seed uint64) {
		play(t, onDisk, func(s *scene) {
			living := s.simulateConsumers(rand.New(rand.NewPCG(seed, 2)), []int{0, 50, 85}[seed%3])
			living = append(living, s.reader("last", simulatedTopics...))
			for range consumerSession/time.Second + 20 {
				s.converge(1, living...)
				s.exclusiveOwners(living)
			}
			g, partitions := s.Group("g"), len(s.partitionsOf(simulatedTopics...))
			s.equal("state, members and owned partitions",
				[]any{g.State, len(g.Members), len(s.exclusiveOwners(living))}, []any{Stable, len(living), partitions})

			owners := s.exclusiveOwners(living)
			s.crash()
			s.converge(3, living...)
			s.equal("the epoch and the owners survive a crash",
				[]bool{s.Group("g").Generation == g.Generation, maps.Equal(owners, s.exclusiveOwners(living))}, "[true true]")
			s.elapse(consumerSession)
			s.equal("deleting the group", s.Delete("g"), 0)
			s.equal("groups, memory and records at the end", []int{len(s.Groups()), s.memory, len(s.state.Records())}, "[0 0 0]")
		})
	})
}
