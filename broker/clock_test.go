package broker

import (
	"testing"
	"time"
)

func TestMonotonicTimeoutsIgnoreNow(t *testing.T) {
	now := newClock()
	b := memoryBroker(t, Options{Now: now.Load, MonotonicTimeouts: true, ConsumerTimeout: time.Hour})
	c := connect(t, b)
	c.declare(QueueDeclare{Name: "q"})
	c.consume(ConsumeArgs{Queue: "q"})
	c.publish("", "q", "m")
	c.end()
	c.wantLate(now, 2*time.Hour.Milliseconds(), "after a step", 0, 0)
	if held := b.HoldingSince(now.Load() - time.Hour.Milliseconds()); len(held) != 0 {
		t.Errorf("the step has aged the delivery: %+v", held)
	}
	if held := b.HoldingSince(now.Load()); len(held) != 1 {
		t.Errorf("the delivery is not listed: %+v", held)
	}
}
