package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
)

func (n *testNode) ignoreWorkArguments(ignore bool) {
	n.rules.ignoreWorkQueueArguments = ignore
	n.restart()
}

func TestWorkQueueArgumentsCanBeIgnored(t *testing.T) {
	for _, args := range []table.Table{
		{number("x-max-unacked", 0)},
		{word("x-max-unacked", "100")},
		{number("x-max-unacked", 2)},
		{word("x-group-by", "tenant")},
		{word("x-group-by", "routing-key")},
		{word("x-group-by", "routing-key"), number("x-max-priority", 3)},
		{word("x-delivery-rate", "10/s")},
		{number("x-delivery-rate", 1), number("x-delivery-burst", 1)},
		{number("x-group-concurrency", 2)},
		{number("x-max-unacked", 2), word("x-queue-type", "quorum")},
	} {
		n := newTestNode(t)
		n.ignoreWorkArguments(true)
		n.classic("q", args...)
		n.put("q", "a b c d")
		for range 2 {
			n.takeHeads("q", "a b c d")
			q := n.queueNamed("q")
			ignored := strings.Join(q.Ignored(), " ")
			if _, stored := q.arguments().Get(args[0].Name); !stored || !strings.Contains(ignored, args[0].Name) {
				t.Errorf("%v: stored is %t, and the queue reports %q as ignored", args, stored, ignored)
			}
			n.restart()
		}
		n.consume(ConsumeArgs{Queue: "q", NoAck: true})
	}
}

func TestIgnoredWorkQueueArgumentsNeedNoFormat(t *testing.T) {
	n := newTestNode(t)
	n.ignoreWorkArguments(true)
	n.b.opt.EnableWorkQueues = func(bool) error {
		t.Error("the broker asks for the format")
		return nil
	}
	n.format.Store(12)
	n.classic("q", byCustomer, number("x-max-unacked", 2))
	n.classic("stream", word("x-queue-type", "stream"), number("x-max-unacked", 2))
}

func TestIgnoringWorkQueueArgumentsChangesNoStoredGroups(t *testing.T) {
	n := newTestNode(t)
	n.classic("grouped", byCustomer)
	n.classic("limited", number("x-max-unacked", 1))
	n.ignoreWorkArguments(true)
	n.classic("later", byCustomer)
	for _, queue := range []string{"grouped", "limited", "later"} {
		n.putKeyed(queue, "a1 a2 b1")
	}
	n.takeHeads("grouped", "a1 b1")
	n.takeHeads("limited", "a1 a2 b1")
	n.takeHeads("later", "a1 a2 b1")

	n.ignoreWorkArguments(false)
	n.takeHeads("grouped", "a1 b1")
	n.takeHeads("limited", "a1")
	n.takeHeads("later", "a1 a2 b1")
}
