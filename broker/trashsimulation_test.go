package broker

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// TestSimulationOfTheTrash cuts the power before each disk operation of random removals, evictions,
// restores and compactions. Each message must then be in one place: where it was before that step,
// or where the step put it.
func TestSimulationOfTheTrash(t *testing.T) {
	seeded.Each(t, 2, 10, func(t *testing.T, seed uint64) {
		s := &trashSimulation{testNode: newTestNode(t).useTrash(TrashOptions{QueueBytes: 20 << 10}), rand: rand.New(rand.NewPCG(seed, 0))}
		s.classic("plain")
		s.classic("priority", number("x-max-priority", 9))
		s.quorum("acks")
		s.classic("traffic")
		s.policyFor("acks", number("keep-acknowledged", 1<<40))
		s.save()
		for range 30 {
			s.step()
		}
		t.Logf("%d power cuts, %d copied records", s.cuts, s.copied)
		for _, name := range trashSimQueues {
			s.purgeAll(name)
			s.emptyTrash(name)
		}
		must.Eventually(t, "an empty journal", func() bool {
			stats, _ := s.b.JournalStats()
			return stats.Live == 0 && s.b.trash.account.Usage() == trash.Usage{}
		})
	})
}

var trashSimQueues = []string{"plain", "priority", "acks"}

type trashSimulation struct {
	*testNode
	rand                 *rand.Rand
	serial, cuts, copied int
}

// places returns the queue or the entry of each message.
func (s *trashSimulation) places(n *testNode) map[string]string {
	places := map[string]string{}
	add := func(place string, bodies []string) {
		for _, body := range bodies {
			body = strings.TrimRight(body, "x")
			if places[body] != "" {
				s.t.Fatalf("%s is in %s and in %s", body, places[body], place)
			}
			places[body] = place
		}
	}
	for _, name := range trashSimQueues {
		_, bodies := n.browseAll(name, StageReady, 1000)
		add(name, bodies)
	}
	for _, e := range n.b.Trash().Entries(TrashFilter{}) {
		add(fmt.Sprintf("the trash of %s %+v", e.Name, e.Label), n.trashedBodies(TrashFilter{Name: e.Name, ID: e.ID}))
	}
	return places
}

func (s *trashSimulation) step() {
	name := oneOf(s.rand, trashSimQueues...)
	s.fill(name)
	action := oneOf(s.rand, s.purgeAll, s.purgeAll, s.rejectSome, s.ackSome, s.restoreSome, s.compact, s.compact, s.checkpoint, nil)
	mayEvict := action == nil
	if mayEvict {
		action = oneOf(s.rand, s.emptyTrash, s.expireTrash)
	}
	before, evicted := s.places(s.testNode), s.b.Trash().Stats().Left[trash.QueueBound]
	disks := s.cutDuring(func() { action(name) })
	after := s.places(s.testNode)
	evicted = s.b.Trash().Stats().Left[trash.QueueBound] - evicted
	if !mayEvict && len(after) != len(before)-int(evicted) {
		s.t.Fatalf("%d of %d messages remain after %d evictions", len(after), len(before), evicted)
	}
	for _, disk := range disks {
		s.checkRecovery(disk, before, after)
	}
	s.checkRecovery(s.disk.Synced(), after, after)
	if s.rand.IntN(4) == 0 { // so that later steps follow an interrupted one
		s.copied += int(s.b.store.Copied())
		s.restartOn(oneOf(s.rand, disks...))
		s.b.trash.enforce()
	}
}

// fill leaves a few messages between settled ones, which makes compaction worthwhile.
func (s *trashSimulation) fill(name string) {
	var bodies []string
	for range oneOf(s.rand, 1, 10, 30, 150) {
		s.serial++
		bodies = append(bodies, fmt.Sprint(oneOf(s.rand, "h", "m"), s.serial, strings.Repeat("x", s.rand.IntN(100))))
	}
	s.put(name, strings.Join(bodies, " "))
	s.put("traffic", repeated(strings.Repeat("t", 4000), 1+s.rand.IntN(40)))
	s.takeAll("traffic")
	s.elapse(s.rand.Int64N(400_000))
}

func (s *trashSimulation) cutDuring(action func()) []*vfs.Mem {
	var mu sync.Mutex
	disk, seed := s.disk, s.rand.Uint64()
	disks := []*vfs.Mem{disk.Synced()}
	s.onChange.Store(new(func() {
		mu.Lock()
		defer mu.Unlock()
		disks = append(disks, disk.Crash(seed+uint64(len(disks))))
	}))
	action()
	s.commit()
	s.onChange.Store(nil)
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(disks)
}

func (s *trashSimulation) checkRecovery(disk *vfs.Mem, before, after map[string]string) {
	s.cuts++
	n := &testNode{test: s.test, disk: disk.Synced(), clock: newClock(), saved: s.saved, trash: s.trash}
	n.start()
	defer n.stop()
	found := s.places(n)
	for _, body := range slices.AppendSeq(slices.Collect(maps.Keys(found)), maps.Keys(before)) {
		if found[body] != before[body] && found[body] != after[body] {
			s.t.Fatalf("%s went from %q to %q, but is in %q after a crash", body, before[body], after[body], found[body])
		}
	}
}

func (s *trashSimulation) rejectSome(name string) {
	if tag := s.getSome(name); tag != 0 {
		s.ok(s.ch.Nack(tag, true, false))
	}
}

// ackSome uses a transaction, whose marks are part of its record.
func (s *trashSimulation) ackSome(string) {
	own := s.client
	s.client = connect(s.t, s.b)
	s.ok(s.ch.TxSelect())
	if tag := s.getSome("acks"); tag != 0 {
		s.ok(s.ch.Ack(tag, true))
	}
	s.ok(s.ch.TxCommit())
	s.end()
	must.Eventually(s.t, "the commit", func() bool {
		s.peer.mu.Lock()
		defer s.peer.mu.Unlock()
		return s.sink.committed == 1
	})
	s.Close()
	s.client = own
}

func (s *trashSimulation) getSome(name string) (last uint64) {
	for range s.rand.IntN(70) {
		_, e := s.ch.Get(name, false, func(d *Delivery, _ int) { last = d.Tag })
		s.ok(e)
	}
	return last
}

func (s *trashSimulation) restoreSome(name string) {
	f := TrashFilter{Name: name, Reason: oneOf(s.rand, 0, 0, trash.Acknowledged)}
	s.restoreMessages(f, Transfer{Browse: Browse{Limit: oneOf(s.rand, 0, 7)}, To: oneOf(s.rand, "", "plain")})
}

func (s *trashSimulation) compact(string) {
	for range 20 { // the policy waits for idle segments
		s.b.store.Compact(true)
	}
}

func (s *trashSimulation) checkpoint(string) {
	s.save() // a restore and an eviction change the ledger
	_, _, err := s.b.store.Checkpoint(false)
	s.must(err)
}

func (s *trashSimulation) emptyTrash(name string) {
	_, e := s.b.Trash().Empty(s.Conn, TrashFilter{Name: name})
	s.ok(e)
}

func (s *trashSimulation) expireTrash(string) {
	s.clock.Add(s.b.trash.keep() + 1000)
	s.b.trash.enforce()
}
