package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker/internal/trash"
)

// restoreBatch is one request of a restore with a rate.
func (n *testNode) restoreBatch(limit int) TrashRestored {
	return n.restoreMessages(TrashFilter{Name: "q", ID: 1}, Transfer{Browse: Browse{From: Before(StageReady), Limit: limit}})
}

// The trash slightly exceeds the free space, which each copy then takes.
func TestRestoreEvictsNothingOfItsSelection(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.capacity.Store(1 << 30)
		n.useTrash(TrashOptions{})
		n.classic("q")
		n.put("q", repeated(strings.Repeat("a", 1000), 1000))
		n.purgeAll("q")
		n.save()
		// Before a restore has begun, any background write could rightly cause an eviction.
		n.b.trash.beginRestore(n.b.trash.List(n.Conn, TrashFilter{Name: "q"}))
		n.capacity.Store(n.disk.Used() + trashHeadroom + n.b.trash.Stats().Bytes - 10_000)
		done := 0
		for done < 1000 {
			_, release := n.b.PinJournal() // as a backup does, so the originals keep their space
			r := n.restoreBatch(200)
			n.b.trash.enforce()
			release()
			if r.Done == 0 || r.missing != nil {
				t.Fatalf("after %d messages, the restore ends with %+v", done, r)
			}
			done += r.Done
			restart()
			n.b.trash.enforce()
			if done == 800 { // the broker's own records have taken the space of the last copies
				n.capacity.Add(1 << 20)
			}
		}
		eq(t, "messages in the queue", []int{n.view("q").Ready}, []int{1000})
	})
}

func TestUnfinishedRestoreKeepsItsSelectionUntilTheDiskAlarm(t *testing.T) {
	n := newTestNode(t)
	n.capacity.Store(1 << 30)
	n.useTrash(TrashOptions{})
	for _, name := range []string{"q", "other"} {
		n.classic(name)
		n.put(name, repeated("a", 10))
		n.purgeAll(name)
	}
	n.restoreBatch(4)
	n.commit()
	n.capacity.Store(n.disk.Used() + graceHeadroom/2)
	n.b.trash.enforce()
	n.expectEntries("q purged 6")
	n.capacity.Store(n.disk.Used())
	n.b.trash.enforce()
	n.expectEntries("")
}

func TestRecordOfARestoreEvictsNothing(t *testing.T) {
	n := newTestNode(t)
	n.capacity.Store(1 << 30)
	n.restart()
	n.useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", repeated(strings.Repeat("a", 1000), 1000))
	n.purgeAll("q")
	n.b.trash.beginRestore(n.b.trash.List(n.Conn, TrashFilter{Name: "q"}))
	n.capacity.Store(n.disk.Used() + trashHeadroom + n.b.trash.Stats().Bytes/2)
	n.b.trash.enforce()
	eq(t, "messages in the trash", []int64{n.b.trash.Stats().Messages}, []int64{1000})
}

func TestRestoreStopsBeforeTheTrashMustGiveWay(t *testing.T) {
	n := newDirNode(t)
	n.classic("q")
	n.put("q", repeated("a", 100))
	n.purgeAll("q")
	n.same("restored", n.restoreBatch(10).Done, 10)
	n.room.Store(0)
	r := n.restoreBatch(100)
	n.fails(r.Reason, "the remaining ones stay in the trash")
	n.b.trash.enforce()
	n.expectRows("purged queue q 90")

	n.room.Store(-trashHeadroom) // at the alarm, even these go
	n.b.trash.enforce()
	n.room.Store(1 << 40)
	n.expectUndo("q", 1, 0, "lost 90 messages")
}

func TestEntryDoesNotExpireDuringItsRestore(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{Keep: time.Minute})
	n.classic("q")
	n.put("q", "a b c")
	n.purgeAll("q")
	for range 2 {
		eq(t, "restored", []int{n.restoreBatch(1).Done}, []int{1})
		n.elapse(100_000)
		n.b.trash.enforce()
	}
	n.elapse(restoreGrace.Milliseconds())
	n.b.trash.enforce()
	eq(t, "expired after the last request", []uint64{n.b.trash.Stats().Left[trash.TimedOut]}, []uint64{1})
}
