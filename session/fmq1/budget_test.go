package fmq1

import (
	"bytes"
	"fmt"
	"testing"
)

func TestTurnIsBoundedByEnqueues(t *testing.T) {
	const queues, messages, maxTurnWork = 300, 200, 20_000
	b := memoryBroker(t)
	l := welcomed(t, b)
	for i := range queues {
		l.feed(parse(t, fmt.Sprintf(`declare_queue {"rid":1,"name":"q%d"}`, i)))
		l.feed(parse(t, fmt.Sprintf(`bind {"rid":2,"queue":"q%d","exchange":"amq.fanout"}`, i)))
	}
	l.s.OnData(bytes.Repeat(parse(t, `publish {"exchange":"amq.fanout"}`), messages))
	for done := 0; done < queues*messages; {
		now := b.Totals().Ready
		if now == done || now-done > maxTurnWork {
			t.Fatalf("a turn enqueued %d messages, want 1 to %d", now-done, maxTurnWork)
		}
		done = now
		l.o.Step()
	}
	if l.o.Paused != 0 {
		t.Fatalf("reading is still paused: %b", l.o.Paused)
	}
}
