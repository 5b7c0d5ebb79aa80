package broker

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/trash"
)

// squeeze evicts until the trash takes about that much disk space, and frees the disk again.
func (n *dirNode) squeeze(room int64) {
	n.commit()
	n.room.Store(room)
	n.b.trash.enforce()
	n.room.Store(1 << 40)
	// The trash's goroutine may have seen the small room too. This waits for the end of its pass,
	// because a crash during an eviction leaves only a lower bound of the loss.
	n.b.trash.enforce()
}

func (n *dirNode) undo(name string, id uint64) (done int, missing string) {
	n.test.Helper()
	r, e := n.tryUndelete(TrashFilter{Name: name, ID: id}, "")
	n.ok(e)
	if r.missing != nil {
		missing = r.missing.String()
	}
	return r.Done, missing
}

func (n *dirNode) expectUndo(name string, id uint64, wantDone int, wantMissing string) {
	n.test.Helper()
	done, missing := n.undo(name, id)
	if done != wantDone || !strings.Contains(missing, wantMissing) || wantMissing == "" && missing != "" {
		n.test.Fatalf("restored %d with %q, want %d with %q", done, missing, wantDone, wantMissing)
	}
}

func TestUndoOfAnEvictedDeletionSaysWhatIsMissing(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("q")
		n.put("q", repeated("a", 300))
		n.deleteStream("q")
		n.squeeze(0)
		interrupt()
		n.same("evictions", len(n.b.trash.evictions(n.Conn)), 1)
		for range 2 {
			n.expectUndo("q", 1, 0, "lost 300 messages of the selection, because free disk space was low")
			n.same("evictions after the report", len(n.b.trash.evictions(n.Conn)), 0)
			interrupt()
		}
	})
}

func TestUndoByTimeCountsTheDropsThatTheTrashRefused(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		since := n.clock.Load()
		n.classic("q")
		n.put("q", repeated("a", 10))
		n.commit()
		n.room.Store(0)
		n.b.trash.sample()
		n.policyFor("q", number("max-length", 6))
		n.commit()
		n.room.Store(1 << 40)
		n.b.trash.enforce()
		n.policyFor("q", number("max-length", 3))
		n.policyFor("q", number("max-length", 10))
		interrupt()
		r, e := n.tryUndelete(TrashFilter{Name: "q", Since: since}, "")
		n.ok(e)
		n.same("restored", r.Done, 3)
		n.same("missing", fmt.Sprint(r.missing), "the trash has lost 4 messages of the selection, because free disk space was low")
	})
}

func TestCrashDoesNotHideTheEvictionOfDrops(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		since := n.clock.Load()
		n.classic("q", number("x-max-length", 0))
		n.put("q", repeated("a", 10))
		n.squeeze(0)
		interrupt()
		r, e := n.tryUndelete(TrashFilter{Name: "q", Since: since}, "")
		n.ok(e)
		n.same("missing", fmt.Sprint(r.missing), "the trash has lost 10 messages of the selection, because free disk space was low")
	})
}

func TestUndoOfAPartlyEvictedPurge(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("q")
		n.put("q", repeated("a", 800))
		n.purgeAll("q")
		n.squeeze(n.b.trash.Stats().Bytes / 2)
		interrupt()
		e := n.b.trash.Entries(TrashFilter{})[0]
		n.same("kept and evicted", e.Messages+e.Evicted, 800)
		n.expectUndo("q", 1, e.Messages, fmt.Sprintf("lost %d messages", e.Evicted))
	})
}

func TestUndoTellsErasedRestoredAndUnknownEntriesApart(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("q")
		for range 2 {
			n.put("q", "a b")
			n.purgeAll("q")
		}
		_, e := n.b.trash.Empty(n.Conn, TrashFilter{Name: "q", ID: 1})
		n.ok(e)
		n.expectUndo("q", 2, 2, "")
		interrupt()
		n.expectUndo("q", 1, 0, "lost 2 messages of the selection, because the entry was erased")
		n.expectUndo("q", 2, 0, "")
		n.expectUndo("q", 3, 0, "no such entry")
		n.same("evictions", n.b.trash.evictions(nil), "[]")

		n.purgeAll("q")
		n.same("the next ID", n.b.trash.Entries(TrashFilter{})[0].ID, 3)
		n.clock.Add(n.b.trash.keep() + 1000)
		n.b.trash.enforce()
		interrupt()
		n.expectUndo("q", 3, 0, "no such entry")
		n.put("q", "c")
		n.purgeAll("q")
		n.same("the ID after an expiry", n.b.trash.Entries(TrashFilter{})[0].ID, 4)
	})
}

func TestUndoOfAnEvictedStreamAndVHost(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("log", streamType)
		n.put("log", "a b c")
		n.deleteStream("log")
		n.squeeze(0)
		interrupt()
		_, e := n.tryUndelete(TrashFilter{Name: "log", ID: 1}, "")
		n.fails(e, "lost 3 messages and the definition of 1 deleted object")

		n.classic("q")
		n.put("q", "a b")
		n.deleteVHost()
		n.squeeze(0)
		interrupt()
		n.same("missing", n.undeleteVHost(0).missing.Messages, 2)
	})
}

func TestLossesAreHiddenFromANewVHostOfThatName(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("secret")
		n.put("secret", "a")
		n.purgeAll("secret")
		n.squeeze(0)
		n.deleteVHost()
		n.b.AddVHost("/")
		n.permit("guest", ".*", ".*", ".*")
		n.reconnect()
		interrupt()
		for range 2 {
			n.same("missing, and evictions", []any{n.missingOfRange(1, math.MaxUint64), n.b.trash.evictions(n.Conn)}, "[<nil> []]")
			n.deleteVHost()
			interrupt()
			n.undeleteVHost(n.b.trash.account.LastID())
		}
		n.ok(n.b.DeleteVHostWithReview("/", &Review{Permanent: true}))
		n.undeleteVHost(2)
		n.same("missing in the first vhost", n.missingOfRange(1, 1).Messages, 1)
	})
}

func TestRangeOfIDsCountsEvictedEmptyQueues(t *testing.T) {
	n := newDirNode(t)
	const count = deleted.MaxEmpty + 1
	for i := range count {
		n.classic(fmt.Sprint("q", i))
		n.deleteStream(fmt.Sprint("q", i))
	}
	n.b.trash.saveLedger()
	n.kill()
	missing := n.missingOfRange(1, count)
	n.same("kept and missing", len(n.b.trash.Entries(TrashFilter{}))+missing.Objects, count)
	n.same("evictions of reply queues", n.b.trash.evictions(nil), "[]")
}

func TestUndoByTimeIncludesTheBoundOfAQueue(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{QueueBytes: 4 << 10})
	n.classic("q", number("x-max-length", 0))
	n.classic("out")
	n.put("q", repeated("a", 50))
	n.restart()
	f := TrashFilter{Name: "q", Reason: trash.MaxLength, Since: n.clock.Load()}
	r := n.restoreMessages(f, Transfer{To: "out"})
	eq(t, "restored and missing", []int{r.Done + r.missing.Messages}, []int{50})
	if r = n.restoreMessages(TrashFilter{Name: "q"}, Transfer{To: "out"}); r.missing != nil {
		t.Errorf("a restore of whatever is there misses %+v", r.missing)
	}
}

func (n *dirNode) missingOfRange(first, last uint64) *trash.Missing {
	var result TrashRestored
	n.b.trash.compareRange(n.Conn, TrashFilter{ID: first}, trashRange{last: last, matches: func(string) bool { return true }}, &result)
	return result.missing
}

func TestReplyQueuesDoNotFailACompleteUndo(t *testing.T) {
	n := newDirNode(t)
	n.classic("q")
	id := n.purgeOf("q", "a")
	n.expectUndo("q", id, 1, "")
	for i := range deleted.MaxEmpty + trash.MaxRows + deleted.MaxEmpty/2 {
		n.classic(fmt.Sprint("reply", i))
		n.deleteStream(fmt.Sprint("reply", i))
	}
	n.b.trash.ledger().Prune(0, nil)
	n.same("missing", n.missingOfRange(id, id) == nil, true)
	n.expectUndo("q", id, 0, "")
	n.same("the range of the reply queues is incomplete", n.missingOfRange(id+1, id+10).AtLeast, true)
}

func TestUndoOfAVHostCountsAnOversizedStream(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.room.Store(100_000)
		n.classic("log", streamType)
		n.put("log", repeated(strings.Repeat("x", 1000), 300))
		n.reopen(func() {}) // samples the room after the write
		n.deleteVHost()
		n.must(n.b.store.Sync(n.b.topo.pos))
		interrupt()
		preview, _ := n.b.trash.RestoreVHost("/", 0, &Review{DryRun: true})
		n.same("missing in the preview", preview.missing.Messages, 300)
		n.same("missing", n.undeleteVHost(0).missing.Messages, 300)
	})
}

// The goroutine of the trash stores the ledger too, but a commit can precede it.
func TestFirstLossOfDropsIsRecordedBeforeTheirRemoval(t *testing.T) {
	for name, o := range map[string]TrashOptions{
		"trimmed": {QueueBytes: 4 << 10},
		"refused": {Limits: func() (bytes, memory, margin int64) { return 1 << 30, 1 << 30, 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestNode(t).useTrash(o)
				n.classic("q", number("x-max-length", 0))
				n.classic("out")
				synctest.Wait()
				n.b.trash.resting.Store(false) // no drop wakes the goroutine
				n.put("q", repeated("a", 50))
				synctest.Wait()
				n.powerCut()
				f := TrashFilter{Name: "q", Reason: trash.MaxLength, Since: n.clock.Load()}
				r := n.restoreMessages(f, Transfer{To: "out"})
				if r.missing == nil {
					t.Errorf("the restore of %d of 50 messages is reported as complete", r.Done)
				}
			})
		})
	}
}
