package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
)

// erase previews and runs a permanent deletion. It returns the lost messages, and the sentences about undoing it.
func (n *dirNode) erase(remove func(*Review) *Error) (lost int, limits string) {
	n.test.Helper()
	before := rowsOf(n.b.trash.Entries(TrashFilter{}))
	preview, action := &Review{Permanent: true, DryRun: true}, &Review{Permanent: true}
	n.fails(remove(preview), "this is a preview")
	n.same("the trash after the preview", rowsOf(n.b.trash.Entries(TrashFilter{})), before)
	n.ok(remove(action))
	n.same("the preview's loss", preview.Lost, action.Lost)
	n.same("the preview's sentences", n.b.trash.Undo(preview).Limits, n.b.trash.Undo(action).Limits)
	n.reconnect()
	return action.Lost, strings.Join(n.b.trash.Undo(action).Limits, " ")
}

func (n *dirNode) reviewed(action func() *Error) func(*Review) *Error {
	return func(r *Review) *Error {
		r.Attach(n.Conn)
		defer (*Review)(nil).Attach(n.Conn)
		return action()
	}
}

func (n *dirNode) deletionOf(queue string) func(*Review) *Error {
	return n.reviewed(func() *Error {
		_, e := n.DeleteQueue(queue, false, false)
		return e
	})
}

func (n *dirNode) inBulk(names ...string) func(*Review) *Error {
	return n.reviewed(func() *Error {
		a := &BulkRemoval{Delete: true}
		for _, name := range names {
			a.Queues = append(a.Queues, n.queueNamed(name))
		}
		return n.RemoveQueues(a)
	})
}

// restoredQueue leaves the queue "q" with one message, and a purge of two from before its restore.
func (n *dirNode) restoredQueue(deleteAndRestore func(*dirNode)) {
	n.classic("q")
	n.purgeOf("q", "a b")
	n.put("q", "c")
	deleteAndRestore(n)
	n.expectRows("purged queue q 2")
}

func undoQueueDeletion(n *dirNode) {
	n.deleteStream("q")
	n.undoDeletionOf("q")
}

func (n *dirNode) undoDeletionOf(name string) {
	_, e := n.tryUndelete(TrashFilter{Name: name, ID: n.b.trash.account.LastID()}, "")
	n.ok(e)
}

func TestPermanentDeletionErasesTheEntriesBeforeARestore(t *testing.T) {
	for name, deleteAndRestore := range map[string]func(*dirNode){
		"queue": undoQueueDeletion,
		"declared again": func(n *dirNode) {
			n.deleteStream("q")
			n.classic("q")
			n.undoDeletionOf("q")
		},
		"vhost": func(n *dirNode) {
			n.deleteVHost()
			n.undeleteVHost(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachInterruption(t, func(n *dirNode, interrupt func()) {
				n.restoredQueue(deleteAndRestore)
				interrupt()
				lost, limits := n.erase(n.deletionOf("q"))
				n.same("result", []any{lost, limits}, "[3 The removal is permanent.]")
				n.expectRows("")
				interrupt()
				n.expectRows("")
			})
		})
	}
}

func TestEachBypassErasesTheEntriesBeforeARestore(t *testing.T) {
	turnOff := func(n *dirNode) {
		n.ok(n.b.PutPolicy(policyOf(n.t, "off", "^q$", "queues", 0, false, table.Table{{Name: "trash", Value: table.BoolValue(false)}})))
	}
	for name, bypass := range map[string]func(*dirNode){
		"policy": func(n *dirNode) {
			turnOff(n)
			n.deleteStream("q")
		},
		"policy in a deleted vhost": func(n *dirNode) {
			turnOff(n)
			r := new(Review)
			n.ok(n.b.DeleteVHostWithReview("/", r))
			n.same("lost", r.Lost, 3)
			n.undeleteVHost(0)
		},
		"many queues": func(n *dirNode) {
			lost, _ := n.erase(n.inBulk("q"))
			n.same("lost", lost, 3)
		},
		"vhost": func(n *dirNode) {
			lost, _ := n.erase(func(r *Review) *Error { return n.b.DeleteVHostWithReview("/", r) })
			n.same("lost", lost, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newDirNode(t)
			n.restoredQueue(undoQueueDeletion)
			bypass(n)
			n.expectRows("")
			n.kill()
			n.expectRows("")
		})
	}
}

func TestPermanentDeletionNamesTheCommandForEarlierObjects(t *testing.T) {
	topic := func(n *dirNode) {
		n.createTopic("t", 2)
		n.put("t-0", "a")
	}
	queue := func(args ...table.Field) func(*dirNode) {
		return func(n *dirNode) {
			n.classic("-q", args...)
			n.put("-q", "a")
		}
	}
	for name, c := range map[string]struct {
		declare func(*dirNode)
		remove  func(*dirNode, *Review) *Error
		command string
	}{
		"queue":       {queue(), func(n *dirNode, r *Review) *Error { return n.deletionOf("-q")(r) }, "empty -- -q"},
		"stream":      {queue(streamType), func(n *dirNode, r *Review) *Error { return n.deletionOf("-q")(r) }, "empty -- -q"},
		"many queues": {queue(), func(n *dirNode, r *Review) *Error { return n.inBulk("-q")(r) }, "empty NAME"},
		"topic": {topic, func(n *dirNode, r *Review) *Error {
			return n.reviewed(func() *Error { return n.DeleteSuperStream("t") })(r)
		}, "empty t"},
		"vhost": {func(n *dirNode) {
			n.b.AddVHost("/")
			n.permit("guest", ".*", ".*", ".*")
			n.reconnect()
			queue()(n)
		}, func(n *dirNode, r *Review) *Error { return n.b.DeleteVHostWithReview("/", r) }, "empty-vhost /"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newDirNode(t)
			c.declare(n)
			n.ok(c.remove(n, new(Review)))
			earlier := rowsOf(n.b.trash.Entries(TrashFilter{}))
			c.declare(n)
			lost, limits := n.erase(func(r *Review) *Error { return c.remove(n, r) })
			if lost != 1 || !strings.Contains(limits, `"firemq ctl trash `+c.command+`"`) {
				t.Errorf("%d lost: %s", lost, limits)
			}
			n.expectRows(earlier)
		})
	}
}

func TestPermanentDeletionErasesOnlyWhatTheUserMay(t *testing.T) {
	n := newDirNode(t)
	n.restoredQueue(undoQueueDeletion)
	n.permit("guest", ".*", ".*", "")
	lost, limits := n.erase(n.deletionOf("q"))
	n.same("result", []any{lost, strings.Contains(limits, "firemq ctl trash empty q")}, "[1 true]")
	n.expectRows("purged queue q 2")

	n = newDirNode(t)
	n.createTopic("pay", 2)
	n.classic("q")
	n.ok(n.BindQueue("q", "pay", "0", nil))
	n.purgeOf("q", "secret")
	n.ok(n.UnbindQueue("q", "pay", "0", nil))
	n.deny("guest", "pay", acl.Read)
	n.fails(n.deletionOf("q")(&Review{Permanent: true}), deniedByACL)
	n.fails(n.inBulk("q")(&Review{Permanent: true}), deniedByACL)
	n.reconnect()
	undoQueueDeletion(n)
	lost, _ = n.erase(n.deletionOf("q"))
	n.same("lost", lost, 0)
	n.expectRows("purged queue q 1")
}
