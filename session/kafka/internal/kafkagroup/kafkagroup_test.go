package kafkagroup

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

const (
	sessionTimeout   = 10 * time.Second
	rebalanceTimeout = 30 * time.Second
)

// scene is a broker with the stream "t", on a fake clock.
type scene struct {
	*testing.T
	*Coordinator
	journal string
	disk    *vfs.Mem
	broker  *broker.Broker
	saved   broker.Snapshot
	limits  Limits
	rules   broker.Rules
	trash   broker.TrashOptions
	format  int // that all nodes of a cluster read; 0 for the newest

	stopping chan struct{}
	onWrite  atomic.Pointer[func()] // called before each change of the disk
}

type sharedFS struct {
	*vfs.Faults
	format int
}

func (fs sharedFS) ReadableFormat() int { return fs.format }

var codecs = map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}}

// A journal allows crashes.
const inMemory, onDisk = "", "/journal"

func play(t *testing.T, journal string, test func(*scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{T: t, journal: journal, disk: vfs.NewMem(), saved: broker.Snapshot{VHosts: []string{"/"}}}
		s.start()
		defer s.stop()
		s.createStream()
		test(s)
	})
}

func (s *scene) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) start() {
	var err error
	stopping := make(chan struct{})
	s.stopping = stopping
	fs := &vfs.Faults{FS: s.disk, Check: func(op vfs.Op) error {
		// The journal's two empty segments would take 128 MiB of each crash image, and much time.
		if name := filepath.Base(op.Name); op.Kind == vfs.OpWrite && (name == "spare" || name == "reserve") {
			<-stopping
			return syscall.ENOSPC
		}
		if hook := s.onWrite.Load(); hook != nil && op.Changes() {
			(*hook)()
		}
		return nil
	}}
	s.broker, _, err = broker.Open(broker.Options{
		FS: sharedFS{fs, cmp.Or(s.format, math.MaxInt)}, JournalDir: s.journal, Start: s.saved, Codecs: codecs, Rules: s.rules,
		Trash: s.trash,
	})
	s.check(err)
	hub, err := Open(s.broker, slog.New(slog.DiscardHandler), InitialDelay, s.limits)
	s.check(err)
	state, _ := s.broker.State("/")
	s.Coordinator = hub.Coordinator("/", state)
}

func (s *scene) stop() {
	s.hub.Close()
	close(s.stopping)
	s.check(s.broker.Close())
}

// crash keeps only what a session would have waited for.
func (s *scene) crash() {
	<-s.state.Settled()
	disk := s.disk.Crash(1)
	s.stop()
	s.disk = disk
	s.start()
}

func (s *scene) createStream() {
	c, _ := s.broker.Administer("/")
	defer c.Close()
	c.DeleteQueue("t", false, false)
	if _, e := c.CreateStream("t", nil); e != nil {
		s.Fatal(e)
	}
}

func (s *scene) elapse(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (s *scene) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (s *scene) commitAs(member string, generation int32, next int64) int16 {
	q, _ := s.broker.Queue("/", "t")
	r := &kmsg.OffsetCommitRequest{Group: "g", MemberID: member, Generation: generation}
	return s.Commit(r, []Offset{{Partition: Partition{"t", 0}, Stream: q, Next: next, Metadata: "\xff"}})[0]
}

func (s *scene) committed() (list []string) {
	for _, o := range s.Offsets("g") {
		list = append(list, fmt.Sprintf("%d %q", o.Next, o.Metadata))
	}
	return list
}

// consumer follows the protocol as a client does. Its assignment is its ID and the generation.
type consumer struct {
	s          *scene
	instance   *string
	id         string
	generation int32
	responses  chan any // holds the answer to its one outstanding request
	waiting    bool
	assignment string
}

func (s *scene) newConsumer(instance *string) *consumer {
	c := &consumer{s: s, instance: instance}
	c.join()
	return c
}

func (c *consumer) join() {
	responses := make(chan any, 1)
	c.responses, c.waiting, c.assignment = responses, true, ""
	c.s.Join(&kmsg.JoinGroupRequest{
		Version: 9, Group: "g", MemberID: c.id, InstanceID: c.instance, ProtocolType: "test",
		SessionTimeoutMillis: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}},
	}, Client{ID: "client"}, func(r *kmsg.JoinGroupResponse) { responses <- r })
}

func (c *consumer) sync(joined *kmsg.JoinGroupResponse) {
	r := &kmsg.SyncGroupRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.generation}
	for _, m := range joined.Members {
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID: m.MemberID, MemberAssignment: fmt.Append(nil, c.generation),
		})
	}
	responses := c.responses
	c.s.Sync(r, func(r *kmsg.SyncGroupResponse) { responses <- r })
}

// step handles a response, or sends a heartbeat.
func (c *consumer) step() {
	var code int16
	if !c.waiting {
		code = c.s.Heartbeat(&kmsg.HeartbeatRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.generation})
	} else if len(c.responses) > 0 {
		switch r := (<-c.responses).(type) {
		case *kmsg.JoinGroupResponse:
			code, c.id, c.generation = r.ErrorCode, r.MemberID, r.Generation
			if code == 0 {
				c.sync(r)
			}
		case *kmsg.SyncGroupResponse:
			code, c.assignment, c.waiting = r.ErrorCode, string(r.MemberAssignment), false
		}
	}
	if code == kafka.UnknownMemberID || code == kafka.FencedInstanceID {
		c.id = ""
	}
	if code != 0 {
		c.join()
	}
}

func (s *scene) run(d time.Duration, consumers ...*consumer) {
	for ; d > 0; d -= time.Second {
		for _, c := range consumers {
			c.step()
		}
		s.elapse(time.Second)
	}
}

func TestConsumersThatStartTogetherShareOneRebalance(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		first := s.newConsumer(nil)
		first.step() // joins with the ID that it was given
		s.elapse(InitialDelay / 2)
		s.equal("state within the delay", s.Group("g").State, Preparing)
		second := s.newConsumer(nil)
		second.step()
		s.elapse(InitialDelay / 2)
		s.equal("state after the delay", s.Group("g").State, Completing)
		s.run(2*time.Second, first, second)
		s.equal("generations", []string{first.assignment, second.assignment}, []string{"1", "1"})
	})
}

// Whatever members and the broker did before, the group ends up stable with exactly the living ones.
func TestGroupsConverge(t *testing.T) {
	for seed := range uint64(200) {
		journal := inMemory
		if seed == 0 {
			journal = onDisk
		}
		play(t, journal, func(s *scene) {
			rng := rand.New(rand.NewPCG(seed, 1))
			var living []*consumer
			for round := range 60 {
				i := rng.IntN(len(living) + 1)
				switch action := rng.IntN(12); {
				case i == len(living) && action < 4:
					living = append(living, s.newConsumer(new(fmt.Sprint("static", round))))
				case i == len(living):
					living = append(living, s.newConsumer(nil))
				case action == 0:
					s.Leave("g", living[i].id, living[i].instance)
					fallthrough
				case action == 1:
					living = slices.Delete(living, i, i+1)
				case action == 2:
					living[i] = s.newConsumer(living[i].instance)
				case action == 3:
					living[i].join()
				case action == 4:
					s.elapse(time.Duration(rng.IntN(40)) * time.Second)
				case action == 5 && journal == onDisk:
					s.crash()
					for _, c := range living {
						c.waiting = false // its connection is lost
						if c.assignment == "" {
							c.join()
						}
					}
				default:
					s.run(time.Second, living[i:]...)
				}
			}
			living = append(living, s.newConsumer(nil))
			s.run(3*rebalanceTimeout, living...)
			g := s.Group("g")
			s.equal(fmt.Sprint("seed ", seed, ": state and members"), []any{g.State, len(g.Members)}, []any{Stable, len(living)})
			for _, c := range living {
				s.equal(fmt.Sprint("seed ", seed, ": assignment"), c.assignment, g.Generation)
			}
			s.elapse(2 * sessionTimeout)
			s.hub.sweep()
			s.equal("groups, memory and records at the end", []int{len(s.Groups()), s.memory, len(s.state.Records())}, "[0 0 0]")
		})
	}
}

func TestGroupSurvivesACrash(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		a, b := s.newConsumer(nil), s.newConsumer(new("b"))
		s.run(10*time.Second, a, b)
		generation := a.generation
		s.equal("commit", s.commitAs(a.id, generation, 5), 0)
		s.crash()
		s.equal("offsets", s.committed(), `[5 "\xff"]`)
		s.equal("commit after the crash", s.commitAs(a.id, generation, 6), 0)
		b = s.newConsumer(b.instance)
		s.run(2*sessionTimeout, a, b)
		s.equal("assignments", []string{a.assignment, b.assignment}, []int32{generation, generation})
	})
}

// A member that sends heartbeats but never rejoins or syncs cannot hold up the others.
func TestStalledMembersAreRemoved(t *testing.T) {
	for _, stallsInSync := range []bool{false, true} {
		play(t, inMemory, func(s *scene) {
			stalled := s.newConsumer(nil)
			s.run(5*time.Second, stalled)
			other := s.newConsumer(nil)
			s.run(time.Second, other)
			if stallsInSync {
				stalled.join()
				stalled.generation++
			}
			for range rebalanceTimeout/time.Second + 8 {
				s.Heartbeat(&kmsg.HeartbeatRequest{Group: "g", MemberID: stalled.id, Generation: stalled.generation})
				s.run(time.Second, other)
			}
			g := s.Group("g")
			s.equal("state and members", []any{g.State, len(g.Members), g.Members[0].ID}, []any{Stable, 1, other.id})
		})
	}
}

func TestSweepSkipsUnchangedGroups(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		sweep := func() int { return s.sweep(time.Now().UnixMilli(), time.Now()) }
		s.commitAs("", -1, 1)
		s.equal("groups in two sweeps", []int{sweep(), sweep()}, "[1 0]")
		s.createStream()
		s.equal("groups after the deletion of a stream", []int{sweep(), len(s.Groups())}, "[1 0]")
	})
}

func TestOffsetsExpire(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		sweepIn := func(d time.Duration) { s.sweep(time.Now().Add(d).UnixMilli(), time.Now().Add(d)) }
		s.commitAs("", -1, 1)
		s.createStream()
		s.equal("offsets in a new stream of the same name", s.committed(), "[]")
		s.commitAs("", -1, 2)
		s.sweep(time.Now().Add(2*retention).UnixMilli(), time.Now())
		s.equal("offsets after a step of the wall clock", len(s.committed()), 1)
		s.crash()
		sweepIn(retention - time.Hour)
		s.equal("offsets before the end of the retention", len(s.committed()), 1)
		c := s.newConsumer(nil)
		s.run(5*time.Second, c)
		sweepIn(2 * retention)
		s.equal("offsets of a group with a member", len(s.committed()), 1)
		s.elapse(2 * sessionTimeout)
		sweepIn(retention)
		s.crash()
		s.equal("groups after the retention", len(s.Groups()), 0)
	})
}

func TestNoExpiryKeepsOffsets(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.commitAs("", -1, 1)
		s.rules.NoExpiry = true
		s.crash()
		later := time.Now().Add(2 * retention)
		s.sweep(later.UnixMilli(), later)
		s.equal("offsets after the retention", len(s.committed()), 1)
	})
}

func TestMemoryLimit(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		r := &kmsg.JoinGroupRequest{
			Group: "g", ProtocolType: "test", SessionTimeoutMillis: 10_000,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 1<<20)}},
		}
		refused := 0
		for range 40 {
			s.Join(r, Client{}, func(r *kmsg.JoinGroupResponse) {
				if r.ErrorCode == kafka.GroupMaxSizeReached {
					refused++
				}
			})
		}
		s.equal("members and refusals", []int{len(s.Group("g").Members), refused}, "[31 9]")
	})
}
