package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

const largeHeader = 4000

func (n *testNode) putWithLargeHeaders(queue string, count int) {
	for range count {
		n.withHeaders("", queue, "m", table.Table{word("trace", strings.Repeat("h", largeHeader))}, false)
	}
	n.commit()
}

func (n *testNode) awaitTrashOf(messages int64) {
	n.test.Helper()
	must.Eventually(n.test, "the trash to count the headers", func() bool {
		bytes := n.b.trash.Stats().Bytes
		return messages*largeHeader < bytes && bytes < messages*(largeHeader+200)
	})
}

func TestTrashCountsWholeRecords(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.useTrash(TrashOptions{})
		n.classic("purged")
		n.classic("recovered")
		n.putWithLargeHeaders("purged", 100)
		n.putWithLargeHeaders("recovered", 100)
		n.purgeAll("purged")
		n.awaitTrashOf(100)
		restart()
		n.awaitTrashOf(100)
		n.purgeAll("recovered") // the broker has not read any of its messages
		n.awaitTrashOf(200)
	})
}

func TestBoundOfAQueueCountsWholeRecords(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{QueueBytes: 4 * 10 * (largeHeader + 200)})
	n.classic("q", number("x-max-length", 1))
	n.putWithLargeHeaders("q", 100)
	if kept := n.b.trash.Stats().Messages; kept < 8 || kept > 10 {
		t.Errorf("the trash keeps %d messages, want about 10", kept)
	}
}

func TestStartProtectsTheMessagesThatItFinds(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{QueueBytes: 4 << 10})
	n.classic("q", number("x-max-length", 10))
	n.holder(strings.Fields(repeated("q", 100))...)
	n.crash()
	n.put("q", "new")
	must.Eventually(t, "the end of the drops, which another goroutine has begun", func() bool {
		q, _ := n.b.Queue("/", "q")
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.storedMessages() == 10
	})
	stats := n.b.trash.Stats()
	eq(t, "kept and evicted", []int64{stats.Messages, int64(stats.Left[trash.QueueBound])}, []int64{91, 0})
}
