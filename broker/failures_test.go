package broker

import (
	"testing"

	"github.com/firemq/firemq/broker/queue"
)

func TestFailureCountsAreBounded(t *testing.T) {
	var f failureCounts
	for seq := range uint64(maxFailureCounts + 1) {
		f.requeue(&queue.Entry{Seq: seq}, false)
	}
	first, last := queue.Entry{Deliveries: 9}, queue.Entry{Seq: maxFailureCounts, Deliveries: 1}
	if f.of(&first) != 1 || f.of(&last) != 0 || len(f) != 1 {
		t.Fatalf("%d counts; the first message has failed %d times and the last %d", len(f), f.of(&first), f.of(&last))
	}
	f.forget(&last)
	if f != nil {
		t.Fatal("an empty table keeps its memory")
	}
}
