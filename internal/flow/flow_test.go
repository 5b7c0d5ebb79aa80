package flow

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type client struct {
	Account
	evicted bool
	paused  Reason
	small   bool
	unacked bool
	resumed func()
}

func (c *client) Pause(r Reason)     { c.paused |= r }
func (c *client) Resume(r Reason)    { c.paused &^= r; c.resumed() }
func (c *client) SmallReads(on bool) { c.small = on }
func (c *client) Evict(error)        { c.evicted = true }
func (c *client) HasUnacked() bool   { return c.unacked }

func open(n int) (b *Budget, all []*client) {
	b = NewBudget(func() int64 { return 1 }, func() {})
	for range n {
		c := &client{resumed: func() {}}
		c.Open(b, c, false)
		all = append(all, c)
	}
	return b, all
}

func TestGateResumesInOrder(t *testing.T) {
	b, c := open(4)
	var order []int
	for _, i := range []int{2, 0, 3, 1} {
		c[i].resumed = func() { order = append(order, i) }
		c[i].Wait(Journal)
	}
	c[3].Close()
	if b.OpenGate(func() bool { return false }); len(order) > 0 {
		t.Fatal("resumed before the disk was ready")
	}
	if b.OpenGate(func() bool { return true }); !slices.Equal(order, []int{2, 0, 1}) {
		t.Errorf("resumed %v", order)
	}
}

func TestReadSizeFollowsCredit(t *testing.T) {
	b, all := open(10)
	for _, credit := range []int64{100 * maxRead, 15 * maxRead, 100 * maxRead} {
		b.SetCredit(credit)
		for _, c := range all {
			if c.Spend(maxRead); c.small != (credit < 20*maxRead) {
				t.Fatalf("credit %d: small reads %t", credit, c.small)
			}
		}
	}
}

// Without headroom, only a connection with unacked deliveries publishes, once per alarm.
func TestReserve(t *testing.T) {
	b, c := open(2)
	c[0].unacked = true
	for range 2 {
		b.SetAlarm(Memory)
		n := 0
		for ; n < 100; n++ {
			if b.SetAlarmGrant(NewAlarmGrant(0, 0, 80<<20, true)); !c[0].MayPublish(0) || c[1].MayPublish(0) {
				break
			}
			c[0].Spend(1 << 20)
		}
		if b.SetAlarm(0); n != 10 {
			t.Errorf("%d MiB published from a reserve of 10", n)
		}
	}
}

// However connections interleave large messages, one of them can always continue.
func TestLargeMessagesNeverDeadlock(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		b, all := open(5)
		b.SetInputCap(100)
		started := map[*client][]int64{}
		for range 300 {
			c := all[r.IntN(len(all))]
			switch sizes := started[c]; {
			case c.paused != 0:
			case len(sizes) > 0 && (seed%2 == 0 || r.IntN(2) == 0):
				c.Announce(-sizes[0])
				started[c] = sizes[1:]
			default:
				started[c] = append(sizes, 1+r.Int64N(120))
				c.Announce(started[c][len(sizes)])
			}
			if len(b.queued) > 0 && !slices.ContainsFunc(all, func(c *client) bool { return c.paused == 0 && len(started[c]) > 0 }) {
				t.Fatalf("seed %d: deadlock", seed)
			}
			if seed%2 == 0 && b.admitted > 100 && len(b.senders) > 1 {
				t.Fatalf("seed %d: %d bytes admitted", seed, b.admitted)
			}
		}
		for _, c := range all {
			c.Close()
		}
		if b.admitted != 0 || len(b.senders)+len(b.queued) > 0 {
			t.Fatalf("seed %d: %d bytes remain", seed, b.admitted)
		}
	}
}

func TestOversizedMessageIsAcceptedOnlyAlone(t *testing.T) {
	b, c := open(2)
	b.SetInputCap(1 << 20)
	c[0].Announce(2 << 20)
	if c[1].Hold(1000, 2) != nil || c[0].Hold(2<<20, 2) == nil {
		t.Error("incomplete input exceeds twice the cap")
	}
	if c[1].Close(); c[0].Hold(2<<20, 1) != nil {
		t.Error("the only sender is refused")
	}
}

// A sample between the allocation of a buffer and its filling sees none of it.
func TestFillingALargeBufferRequestsASample(t *testing.T) {
	const size, above, room = 64 << 20, 2 << 20, 1 << 20
	samples := 0
	b := NewBudget(func() int64 { return 1 }, func() { samples++ })
	var c client
	c.Open(b, &c, false)
	b.SetCredit(room)
	c.Announce(above)
	if !c.Fill(room, above) || samples != 0 {
		t.Fatal("a message in a pooled buffer was charged twice")
	}
	c.Announce(size - above)
	if !c.Fill(room-1, above) || c.Fill(1, above) || samples != 1 {
		t.Fatalf("the credit did not end after %d bytes; %d samples", room, samples)
	}

	b.SetCredit(Unlimited)
	b.SetAlarm(Memory)
	b.SetAlarmGrant(AlarmGrant{InFlight: room})
	c.Fill(room-1, above)
	if !c.MayPublish(0) {
		t.Fatal("a message in flight was blocked although there is headroom")
	}
	c.Fill(1, above)
	if c.MayPublish(0) || samples != 2 {
		t.Errorf("the headroom did not end after %d bytes; %d samples", room, samples)
	}
}
