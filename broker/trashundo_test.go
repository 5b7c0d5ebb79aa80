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
