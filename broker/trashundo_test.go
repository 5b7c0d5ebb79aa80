package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
)

var noTrash = table.Field{Name: "trash", Value: table.BoolValue(false)}

func TestDeletionCountsTheTrashThatItErases(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	for _, name := range []string{"q", "earlier"} {
		n.classic(name)
		n.put(name, "a b")
	}
	n.purgeAll("q")
	n.ok(n.queueDeletion("earlier")(nil))
	n.expectLoss(n.dryRun(n.queueDeletion("q")), 0, 0)
	n.policyFor("q", noTrash)
	n.expectLoss(n.dryRun(n.queueDeletion("q")), 2, 0)
	n.expectLoss(n.dryRun(func(r *Review) *Error {
		r.Permanent = true
		return n.b.DeleteVHostWithReview("/", r)
	}), 4, 0)
}

func TestPreviewPromisesNoUndoOfSideEffectsThatBypassTheTrash(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("work")
	n.classic("wait", deadLetterTo("work", number("x-message-ttl", 1000))...)
	n.put("work", "a b")
	n.publishKey("wait", "transient", false)
	n.commit()
	for limit, action := range map[string]func(*Review) *Error{
		transientNotKept: n.queueDeletion("work"),
		offByPolicy:      n.policyUpdate("work", number("max-length", 1), noTrash).Run,
	} {
		eq(t, "limits", n.b.Trash().Undo(n.dryRun(action)).Limits, []string{limit})
	}
}

func TestRestoreOfAQueueNamesWhatItOmits(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.ok(n.BindQueue("q", "amq.direct", "key", nil))
	n.put("q", "a b")
	n.fetch("q")
	n.ok(n.queueDeletion("q")(nil))
	n.expectLoss(n.dryRun(func(*Review) *Error {
		_, e := n.b.Trash().Restore(n.Conn, TrashFilter{Name: "q"}, new(Transfer))
		return e
	}), 0, 0)
	n.classic("q")
	notes := strings.Join(n.restoreMessages(TrashFilter{Name: "q"}, Transfer{}).Notes, " ")
	if !strings.Contains(notes, "still hold 1 message") || !strings.Contains(notes, "bound to 'amq.direct' with the key 'key'") {
		t.Errorf("the notes are %q", notes)
	}
}

func TestUndoIsIncompleteWhileConsumersHoldMessages(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", "a b")
	n.fetch("q")
	n.ok(n.queueDeletion("q")(nil))
	undo := TrashFilter{Name: "q", ID: n.b.Trash().List(n.Conn, TrashFilter{Name: "q"})[0].ID}
	if r := n.restoreMessages(undo, Transfer{}); r.Done != 1 || r.missing == nil || r.missing.Unacked != 1 {
		t.Fatalf("the undo has restored %d, and misses %v", r.Done, r.missing)
	}
	n.ok(n.ch.Reject(1, true))
	n.end()
	if r := n.restoreMessages(undo, Transfer{}); r.Done != 1 || r.missing != nil {
		t.Fatalf("the second undo has restored %d, and misses %v", r.Done, r.missing)
	}
}

func TestUndoIsIncompleteIfMessagesReturnBehindIt(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", "a b c")
	n.fetch("q")
	n.ok(n.queueDeletion("q")(nil))
	undo := TrashFilter{Name: "q", ID: n.b.Trash().List(n.Conn, TrashFilter{Name: "q"})[0].ID}
	first, e := n.b.Trash().Restore(n.Conn, undo, &Transfer{Browse: Browse{From: Before(StageReady), Limit: 1}})
	n.ok(e)
	n.ok(n.ch.Reject(1, true))
	n.end()
	last, e := n.b.Trash().Restore(n.Conn, undo, &Transfer{Browse: Browse{From: first.Next}})
	n.ok(e)
	if first.Done+last.Done != 2 || last.missing == nil || last.missing.Left != 1 {
		t.Fatalf("the undo has restored %d and %d, and misses %v", first.Done, last.Done, last.missing)
	}
}

func TestUndoDoesNotWaitForTransientDeliveries(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.publishKey("q", "transient", false)
	n.put("q", "a")
	n.fetch("q")
	n.ok(n.queueDeletion("q")(nil))
	undo := TrashFilter{Name: "q", ID: n.b.Trash().List(n.Conn, TrashFilter{Name: "q"})[0].ID}
	if r := n.restoreMessages(undo, Transfer{}); r.Done != 1 || r.missing != nil {
		t.Fatalf("the undo has restored %d, and misses %v", r.Done, r.missing)
	}
}

func TestRestoreWarnsOfDelayedMessagesThatWillNotFit(t *testing.T) {
	for limit, warnings := range map[int64]int{4: 1, 5: 0} {
		n := newTestNode(t).useTrash(TrashOptions{})
		n.quorum("q", number("x-max-length", limit))
		n.putDelayed("", "q", "a b c")
		n.purgeAll("q")
		n.put("q", "d e")
		if r := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{}); r.Done != 3 || len(r.Notes) != warnings {
			t.Errorf("under the limit %d, the result is %+v", limit, r)
		}
	}
}

func TestEachPartOfARestoreWarnsOfDelayedMessages(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.quorum("q", number("x-max-length", 1))
	n.putDelayed("", "q", "a b c")
	n.purgeAll("q")
	r := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{Browse: Browse{Limit: 2}})
	if !r.More || len(r.Notes) != 1 {
		t.Errorf("the result of the first part is %+v", r)
	}
}

func TestPreviewOfARestoreCountsDelayedMessagesAsAtRisk(t *testing.T) {
	for limit, atRisk := range map[int64]int{3: 5, 5: 0} {
		n := newTestNode(t).useTrash(TrashOptions{})
		n.quorum("q", number("x-max-length", limit))
		n.putDelayed("", "q", "a b c")
		n.purgeAll("q")
		n.put("q", "d e")
		var restored int
		review := n.dryRun(func(*Review) *Error {
			result, e := n.b.trash.Restore(n.Conn, TrashFilter{Name: "q"}, &Transfer{})
			restored = result.Done
			return e
		})
		eq(t, "restored", []int{restored}, []int{3})
		n.expectLoss(review, 0, atRisk)
	}
}

func TestRestoreWarnsOfADestinationThatCanLoseItsMessages(t *testing.T) {
	for want, successor := range map[string]QueueDeclare{
		"is not durable":       {Name: "q"},
		"last consumer leaves": {Name: "q", Durable: true, AutoDelete: true},
	} {
		n := newTestNode(t).useTrash(TrashOptions{})
		n.classic("q")
		n.put("q", "a")
		n.ok(n.queueDeletion("q")(nil))
		n.declare(successor)
		if notes := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{}).Notes; !strings.Contains(strings.Join(notes, " "), want) {
			t.Errorf("the notes %q lack %q", notes, want)
		}
	}
}

func TestPreviewJudgesTheMessagesThatWillArrive(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.quorum("quorum")
	n.classic("classic")
	n.classic("timed", number("x-message-ttl", 1000))
	for _, source := range []string{"quorum", "classic"} {
		n.publishKey(source, "transient", false)
	}
	n.commit()
	n.classic("empty")
	for _, move := range [][2]string{{"quorum", "empty"}, {"classic", "timed"}} {
		if u := n.b.Trash().Undo(n.dryRun(n.moveOfAll(move[0], move[1]))); u.Possible || u.Limits[0] != transientNotKept {
			t.Errorf("%v: the undo is %+v", move, u)
		}
	}

	n.classic("leased", number("x-expires", 60_000))
	n.put("leased", "a")
	n.ok(n.queueDeletion("leased")(nil))
	u := n.b.Trash().Undo(n.dryRun(func(*Review) *Error {
		_, e := n.b.Trash().Restore(n.Conn, TrashFilter{Name: "leased"}, new(Transfer))
		return e
	}))
	if !u.Possible || len(u.Limits) > 0 {
		t.Errorf("the undo of a restore is %+v", u)
	}
}

func TestDeletionOfADeadLetterExchangeOffersItsUndo(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "retry", Type: "fanout", Durable: true}))
	n.classic("work")
	n.ok(n.BindQueue("work", "retry", "", nil))
	n.classic("wait", word("x-dead-letter-exchange", "retry"), number("x-message-ttl", 1000))
	n.put("wait", "a b")
	r := new(Review)
	r.Attach(n.Conn)
	n.ok(n.DeleteExchange("retry", false))
	if u := n.b.Trash().Undo(r); !u.Possible || r.AtRisk != 2 || r.Lost != 0 {
		t.Errorf("the undo is %+v, with %d messages at risk and %d lost", u, r.AtRisk, r.Lost)
	}
}

func TestTrashNamesTheOwnerOfTheAdminSocket(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", "a")
	admin, e := n.b.Administer("/")
	n.ok(e)
	defer admin.Close()
	(&Review{By: "owner"}).Attach(admin)
	_, e = admin.PurgeQueue("q")
	n.ok(e)
	(&Review{By: "owner"}).Attach(admin)
	_, e = admin.DeleteQueue("q", false, false)
	n.ok(e)
	admin.EndTurn()
	entries := n.b.Trash().Entries(TrashFilter{})
	eq(t, "origins", []string{entries[0].By, entries[1].By}, []string{"owner", "owner"})
}
