package broker

import (
	"strings"
	"testing"
	"testing/synctest"
)

// Publishers that have used up what may be published before memory is read again wait for it; who only
// consumes doesn't.
func TestPublishersWaitForTheirAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(chan struct{}, 10)
		b := memoryBroker(t, Options{OnGrowth: func() { asked <- struct{}{} }})
		p := &alarmPeer{}
		c, other := connect(t, b), connect(t, b)
		c.Conn.peer, c.ch.peer = p, p
		paused := func() bool { p.pauseMu.Lock(); defer p.pauseMu.Unlock(); return p.paused == PauseGrowth }
		wantPaused := func(want bool) {
			t.Helper()
			synctest.Wait()
			if paused() != want {
				t.Fatalf("paused: %t", !want)
			}
		}
		c.declare(QueueDeclare{Name: "q"})
		b.Allow(10_000)
		c.publish("", "q", strings.Repeat("x", 5000))
		c.end()
		if paused() || len(asked) > 0 {
			t.Fatal("paused before the allowance was used up")
		}
		c.publish("", "q", strings.Repeat("x", 5000))
		c.publish("", "q", strings.Repeat("x", 5000))
		c.end()
		if !paused() || len(asked) != 1 {
			t.Fatalf("paused %t, asked %d times for more", paused(), len(asked))
		}
		if body, _ := other.get("q"); len(body) != 5000 || other.peer.paused != 0 {
			t.Fatal("a consumer is held up")
		}
		b.Allow(10_000)
		wantPaused(false)
		// What is half received counts at once.
		c.ok(c.Hold(20_000))
		wantPaused(true)
		b.Allow(Unlimited)
		wantPaused(false)
	})
}
