package broker

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// perSegment is about how many messages of paddedBody fill a segment of a testNode.
const perSegment = 56

func paddedBody(i int) string { return fmt.Sprintf("m%0999d", i) }

func paddedRange(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, paddedBody(i))
	}
	return bodies
}

// backlogNode has the empty queues old and busy.
func backlogNode(t *testing.T) *testNode {
	n := newTestNode(t)
	n.classic("old")
	n.classic("busy")
	n.save()
	return n
}

func (n *testNode) putAll(queue string, bodies []string) { n.put(queue, strings.Join(bodies, " ")) }

// passTraffic publishes and consumes some segments' worth of messages.
func (n *testNode) passTraffic(segments int) {
	for range segments {
		n.putAll("busy", paddedRange(0, perSegment))
		n.takeAll("busy")
	}
	n.commit()
}

// reclaim waits until at most the given number of segments is wasted.
func (n *testNode) reclaim(segments int64) {
	n.t.Helper()
	must.Eventually(n.t, "the journal to shrink", func() bool {
		n.b.upkeep.tick()
		st, _ := n.b.JournalStats()
		return st.Reclaimable <= segments*testSegment
	})
}

func (n *testNode) expectBodies(queue string, want []string) {
	n.t.Helper()
	if got, _ := n.drain(queue); !slices.Equal(got, want) {
		n.t.Fatalf("queue %s has %d messages, want %d in their order", queue, len(got), len(want))
	}
}

func (n *testNode) expectNoDamage() {
	n.t.Helper()
	if len(n.recovered.Damaged) > 0 {
		n.t.Fatalf("damage: %+v", n.recovered.Damaged)
	}
}

// startFrom replaces the node's disk.
func (n *testNode) startFrom(disk *vfs.Mem) {
	saved := n.saved
	n.stop()
	n.disk, n.saved = disk, saved
	n.start()
}

func withoutCheckpoint(disk *vfs.Mem) *vfs.Mem {
	disk = disk.Crash(1)
	disk.Remove(testDir + "/checkpoint")
	return disk
}

// denseSegments lists the files of the sealed segments that are mostly live.
func (n *testNode) denseSegments(copies bool) (paths []string) {
	for _, u := range n.b.store.Journal().Usage(nil) {
		if u.Sealed && u.Copy == copies && u.Live > u.Disk*9/10 {
			paths = append(paths, fmt.Sprintf("%s/%010d.seg", testDir, u.Number))
		}
	}
	return paths
}

func TestIdleBacklogIsNotCopied(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("old")
		n.classic("busy")
		backlog := paddedRange(0, 10*perSegment)
		n.putAll("old", backlog)
		n.checkpoint()
		n.passTraffic(40)
		n.reclaim(3)
		if copied := n.b.store.Copied(); copied > 2*perSegment {
			n.t.Errorf("%d of %d messages were copied", copied, len(backlog))
		}
		restart()
		n.expectNoDamage()
		if !n.recovered.Restored {
			n.t.Error("the start could not use the checkpoint")
		}
		n.expectBodies("old", backlog)
		n.expect("busy", "")
	})
}

func TestSurvivorsAreNotCopiedAgainAndAgain(t *testing.T) {
	n := backlogNode(t)
	const segments = 200
	for i := range segments {
		n.put("old", paddedBody(i))
		n.passTraffic(1)
		n.b.upkeep.tick()
	}
	n.reclaim(5)
	// The headers of such small segments add 7 percent, or more if they are sealed early.
	st, _ := n.b.JournalStats()
	if copied, written := n.b.store.Copied(), n.written.Load(); copied > 3*segments || written > st.Appended*5/4 {
		t.Errorf("%d copies of %d messages; %d bytes written for %d", copied, segments, written, st.Appended)
	}
	n.crash()
	n.expectNoDamage()
	n.expectBodies("old", paddedRange(0, segments))
}

func TestIdleQueueOfAFanoutIsNotCopied(t *testing.T) {
	n := backlogNode(t)
	queues := strings.Fields("old a b c d")
	for _, name := range queues {
		n.classic(name)
		n.ok(n.BindQueue(name, "amq.fanout", "", nil))
	}
	n.save()
	for _, body := range paddedRange(0, 20*perSegment) {
		n.publish("amq.fanout", "", body)
	}
	n.commit()
	for _, name := range queues[1:] {
		n.takeAll(name)
	}
	n.reclaim(12)
	if copied := n.b.store.Copied(); copied > 3*perSegment {
		t.Errorf("%d messages were copied", copied)
	}
}

func TestIdleBacklogIsRegroupedOnce(t *testing.T) {
	n := backlogNode(t)
	const queues, each = 20, 100
	body := func(i int) string { return fmt.Sprintf("%0100d", i) }
	for q := range queues {
		n.classic(fmt.Sprint(q))
	}
	n.save()
	var want []string
	for i := range each {
		want = append(want, body(i))
		for q := range queues {
			n.publish("", fmt.Sprint(q), body(i))
		}
	}
	n.commit()
	for range 100 {
		n.b.upkeep.tick()
		n.commit()
	}
	if copied := n.b.store.Copied(); copied > queues*each {
		t.Errorf("%d copies of %d messages", copied, queues*each)
	}
	n.crash()
	q, _ := n.b.Queue("/", "7")
	runs, previous := 0, uint64(0)
	q.mu.Lock()
	for e := range q.sm.Upcoming() {
		if e.Pos-previous > 256 {
			runs++
		}
		previous = e.Pos
	}
	q.mu.Unlock()
	if runs > each/5 {
		t.Errorf("%d messages lie in %d places", each, runs)
	}
	n.expectBodies("7", want)
}

// An earlier release, or a cluster with such a node, leaves a disk with as much waste as messages.
func TestFullDiskOfAnEarlierFormatRecovers(t *testing.T) {
	for name, step := range map[string]int{"separate": 30 * perSegment, "mixed": 8} {
		t.Run(name, func(t *testing.T) {
			n := backlogNode(t)
			n.format.Store(8)
			backlog := paddedRange(0, 30*perSegment)
			for part := range slices.Chunk(backlog, step) {
				n.putAll("old", part)
				n.putAll("busy", part[:step/2])
			}
			n.takeAll("busy")
			n.b.upkeep.tick()
			n.commit()
			if len(n.b.store.Journal().Segments()) != 1 {
				t.Fatal("format 8 has gaps")
			}
			n.stop()
			n.format.Store(0)
			n.capacity.Store(n.disk.Used())
			n.start()
			n.reclaim(6)
			n.crash()
			n.expectNoDamage()
			n.expectBodies("old", backlog)
			n.expect("busy", "")
		})
	}
}

// Every image has all acks, so the content of the queues is known exactly.
func TestCrashAtEveryStepOfReclaiming(t *testing.T) {
	for _, checkpointAt := range []int{0, 3, 8} {
		n := backlogNode(t)
		n.quorum("counted")
		n.save()
		n.format.Store(8) // postpones the work
		old := paddedRange(0, 4*perSegment)
		n.putAll("old", old)
		var counted []string
		for i := range 9 {
			n.put("counted", paddedBody(2*i)+" "+paddedBody(2*i+1))
			counted = append(counted, paddedBody(2*i), paddedBody(2*i+1))
			// A large commit can start a new segment. Trimming would then free the space behind the
			// counted messages, and nothing would need a copy.
			for part := range slices.Chunk(paddedRange(0, perSegment*(1+i%2*2)), perSegment/8) {
				n.putAll("busy", part)
				n.commit()
			}
			n.get("old")
			if i == 4 {
				n.nackHead("counted", true)
			}
			if i == checkpointAt {
				n.checkpoint()
			}
		}
		var mu sync.Mutex
		var images []*vfs.Mem
		n.b.store.Maintenance.Lock()
		n.takeAll("busy")
		n.commit()
		disk := n.disk
		n.onChange.Store(new(func() {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, disk.Crash(uint64(len(images))))
		}))
		n.format.Store(0)
		n.b.store.Maintenance.Unlock()
		n.reclaim(4)
		// Freeing and trimming segments can meet that bound before any message is copied.
		must.Eventually(t, "a copy segment", func() bool {
			n.b.upkeep.tick()
			return len(n.denseSegments(true)) > 0
		})
		n.onChange.Store(nil)
		n.restart() // ends the calls of onChange
		for _, image := range images {
			for _, disk := range []*vfs.Mem{withoutCheckpoint(image), image} {
				n.startFrom(disk)
				n.expectNoDamage()
				n.expectBodies("old", old[9:])
				n.expect("busy", "")
				if body, _, count := n.fetch("counted"); body != counted[0] || count != 1 {
					t.Fatalf("the requeued message has the count %d, or is not first", count)
				}
				n.expectBodies("counted", counted[1:])
			}
		}
	}
}

// Each case makes a change whose record is freed, although the record that it overrides stays.
func TestFreedRecordsKeepTheirEffect(t *testing.T) {
	key := table.Field{Name: "x-deduplication-header", Value: table.StringValue("k")}
	for name, c := range map[string]struct{ prepare, change, check func(*testNode) }{
		"purge": {
			func(n *testNode) { n.classic("q"); n.put("q", "a b") },
			func(n *testNode) { n.PurgeQueue("q") },
			func(n *testNode) { n.expect("q", "") },
		},
		"deletion": {
			func(n *testNode) { n.classic("q"); n.put("q", "a b") },
			func(n *testNode) { n.DeleteQueue("q", false, false); n.classic("q") },
			func(n *testNode) { n.expect("q", "") },
		},
		"ack out of order": {
			func(n *testNode) { n.classic("q"); n.put("q", "a b c") },
			func(n *testNode) { n.fetch("q"); n.get("q") },
			func(n *testNode) { n.expect("q", "a* c*") },
		},
		"delivery count": {
			func(n *testNode) { n.classic("q", number("x-delivery-limit", 5)); n.put("q", "a") },
			func(n *testNode) { n.nackHead("q", true); n.nackHead("q", true) },
			func(n *testNode) { n.expect("q", "a*2") },
		},
		"unsealed mark": {
			func(n *testNode) { n.quorum("q"); n.put("q", "a b"); n.elapse(markMillis); n.elapse(markMillis) },
			func(n *testNode) { n.get("q") },
			func(n *testNode) { n.expect("q", "b*") },
		},
		"sealed mark": {
			func(n *testNode) { n.quorum("q"); n.put("q", "a b") },
			func(n *testNode) { n.elapse(markMillis); n.elapse(markMillis) },
			func(n *testNode) { n.expect("q", "a b") },
		},
		"de-duplication key": {
			func(n *testNode) {
				n.classic("q", enabled("x-message-deduplication"))
				n.publishKey("q", "first", true, key)
			},
			func(n *testNode) { n.get("q") },
			func(n *testNode) { n.publishKey("q", "second", true, key); n.expect("q", "second") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := backlogNode(t)
			n.putAll("old", paddedRange(0, 5*perSegment))
			c.prepare(n)
			n.commit()
			n.checkpoint()
			n.putAll("old", paddedRange(0, 5*perSegment))
			n.passTraffic(2)
			c.change(n)
			n.commit()
			n.save()
			changedAt := n.b.store.Committed()
			n.passTraffic(2)
			must.Eventually(t, "the change's segment to be freed", func() bool {
				n.b.upkeep.tick()
				return !n.b.store.Journal().Holds(changedAt)
			})
			n.commit()
			for _, disk := range []*vfs.Mem{n.disk.Crash(1), withoutCheckpoint(n.disk)} {
				n.startFrom(disk)
				n.expectNoDamage()
				c.check(n)
			}
		})
	}
}

// gappedNode has a backlog in regular and in copy segments, with freed segments between them.
func gappedNode(t *testing.T) (n *testNode, backlog []string) {
	n = backlogNode(t)
	backlog = paddedRange(0, 6*perSegment+20)
	for part := range slices.Chunk(backlog[:6*perSegment], 3*perSegment) {
		n.putAll("old", part)
		n.passTraffic(3)
	}
	for part := range slices.Chunk(backlog[6*perSegment:], 2) {
		n.putAll("old", part)
		n.passTraffic(1)
	}
	n.reclaim(6)
	n.restart()
	return n, backlog
}

func TestMissingSegmentDiffersFromAFreedOne(t *testing.T) {
	n, backlog := gappedNode(t)
	n.b.store.Maintenance.Lock()
	n.commit()
	image, copies := n.disk.Crash(1), n.denseSegments(true)
	paths := append(n.denseSegments(false), copies...)
	n.b.store.Maintenance.Unlock()
	if len(copies) == 0 {
		t.Fatal("no copy segment was written")
	}
	for _, path := range paths {
		for _, disk := range []*vfs.Mem{image.Crash(1), withoutCheckpoint(image)} {
			n.must(disk.Remove(path))
			n.startFrom(disk)
			if !slices.ContainsFunc(n.recovered.Damaged, func(d journal.Damage) bool { return strings.Contains(d.Reason, "missing") }) {
				t.Fatalf("the loss of %s is not reported: %+v", path, n.recovered.Damaged)
			}
			// Later summaries must not settle the messages of a file that they did not see.
			n.passTraffic(8)
			n.reclaim(7)
			n.stop()
			n.must(vfs.WriteFile(n.disk, path, must.Get(vfs.ReadFile(image, path, 1<<20))(t)))
			n.start()
			n.expectBodies("old", backlog)
		}
	}
}

// summaryEnds returns where the summaries end in each segment. Their number and their places depend on
// when the journal moves to a new segment. Each ends with the distance to the largest queue ID.
func summaryEnds(t *testing.T, disk *vfs.Mem) map[string][]int {
	last := binary.AppendUvarint(nil, math.MaxUint64-1)
	ends := map[string][]int{}
	for _, name := range must.Get(disk.List(testDir))(t) {
		if !strings.HasSuffix(name, ".seg") {
			continue
		}
		path := testDir + "/" + name
		data := must.Get(vfs.ReadFile(disk, path, 1<<20))(t)
		for end := range data {
			if bytes.HasSuffix(data[:end], last) {
				ends[path] = append(ends[path], end)
			}
		}
	}
	return ends
}

func TestDamagedSummaryLosesNoMessage(t *testing.T) {
	n := backlogNode(t)
	backlog := paddedRange(0, 8*perSegment)
	n.putAll("old", backlog)
	n.b.store.Maintenance.Lock()
	n.passTraffic(2)
	n.get("old")
	n.passTraffic(4)
	n.b.store.Maintenance.Unlock()
	n.reclaim(3)
	n.commit()
	n.restart()
	image, returned := withoutCheckpoint(n.disk), false
	n.must(image.SyncDir(testDir))
	ends := summaryEnds(t, image)
	for distance := -72; distance < 64; distance += 8 { // the summary and the manifest after it
		disk := image.Crash(1)
		for path, offsets := range ends {
			f := must.Get(disk.OpenWrite(path))(t)
			for _, end := range offsets {
				must.Get(f.WriteAt([]byte("damage"), int64(end+distance)))(t)
			}
		}
		n.startFrom(disk)
		want := backlog[1:]
		if len(n.recovered.Damaged) > 0 && counts(n.b, "old").Ready == len(backlog) {
			want, returned = backlog, true
		}
		n.expectBodies("old", want)
	}
	if !returned {
		t.Error("the damage did not hit the summary")
	}
}
