package queue

import (
	"math"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

// The timer is late by up to 20 ms, and the consumer never runs out of room.
func TestRateHoldsWithALateTimer(t *testing.T) {
	random := seeded.Rand(t)
	for _, rate := range []float64{0.1, 1, 30, 1000, 50_000} {
		q, out := newQueue(Plain), Effects{}
		q.SetLimits(Limits{Rate: rate}, 0)
		q.AddConsumer(&Consumer{Receiver: &gate{n: -1}, NoAck: true})
		m := sent{}.message()
		var now int64
		var delivered float64
		for ; delivered < max(200, rate); now = q.NextToken() + random.Int64N(20) {
			for q.Len() < int(10+rate/10) {
				q.Publish(m, false, 0, &out)
			}
			q.Tick(now)
			q.Dispatch(0, 1, math.MaxInt, &out)
			delivered += float64(len(out.Deliver))
			out.Reset()
			if allowed := rate * float64(now) / 1000; delivered > allowed || delivered < allowed-1.001 {
				t.Fatalf("%v deliveries after %d ms at the rate %v", delivered, now, rate)
			}
		}
	}
}

func TestIdleQueueSavesUpOnlyItsBurst(t *testing.T) {
	r := newRig(t, nil)
	r.q.SetLimits(Limits{Rate: 1000, Burst: 2}, 0)
	r.publish(sent{times: 10})
	c := r.consumer(nil)
	r.served("[]") // it begins without tokens
	r.q.RemoveConsumer(c)
	r.q.Tick(60_000)
	r.consumer(nil)
	r.served("[1 2]")
	if _, ok := r.q.Get(r.now, &r.out); ok || r.q.NextToken() != 60_001 || r.q.Restraint() != ByRate || r.q.HasTaker(0) {
		t.Errorf("a get succeeds, or the next token is at %d", r.q.NextToken())
	}
	r.q.SetLimits(Limits{Rate: 2000, Burst: 2}, 0) // a change gives no new burst
	r.q.Tick(60_001)
	r.served("[3 4]")
	r.q.SetLimits(Limits{}, 0)
	r.served("[5 6 7 8 9 10]")
}

func TestMaxUnackedCoversConsumersAndGets(t *testing.T) {
	r := newRig(t, nil)
	r.q.SetLimits(Limits{MaxUnacked: 3}, 0)
	r.publish(sent{times: 6})
	got, _ := r.q.Get(r.now, &r.out)
	r.consumer(nil)
	r.consumer(nil)
	held := r.served("[2 3]")
	if _, ok := r.q.Get(r.now, &r.out); ok || r.q.Restraint() != ByMaxUnacked {
		t.Error("a get exceeds the limit")
	}
	r.q.Ack(nil, &got)
	r.requeue(held[0])
	r.served("[2 4]")
}

func TestThrottledConsumersCountAsFull(t *testing.T) {
	for overflow, want := range map[Overflow]string{DropHead: "[4]", RejectPublish: "[1]"} {
		r := newRig(t, func(c *Config) { c.MaxLength, c.Overflow = 2, overflow })
		r.q.SetLimits(Limits{Rate: 1}, 0)
		r.consumer(nil)
		r.publish(sent{times: 5})
		r.q.Tick(1000)
		r.served(want)
		r.publish(sent{times: 5})
		if r.q.Len() != 2 {
			t.Errorf("%d messages are ready", r.q.Len())
		}
	}
}
