package session_test

import (
	"math"
	"testing"
	"time"
)

func TestIdleConnectionSkipsTicks(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		handshaking := s.dial("")
		handshaking.wait(time.Second)
		if handshaking.SkipUntil.Load() != 0 {
			s.Error("a connection skips ticks before its login")
		}

		c := s.dial(s.connect("guest"))
		c.Now = time.Now().UnixNano()
		c.send(s.message())
		c.wait(time.Second)
		until := c.SkipUntil.Load()
		if until < time.Now().Add(10*time.Second).UnixNano() {
			s.Fatalf("an idle connection wants a tick in %v", time.Until(time.Unix(0, until)))
		}

		c.Take()
		if until == math.MaxInt64 {
			until = time.Now().Add(24 * time.Hour).UnixNano()
		}
		c.session.OnTick(until - 1)
		if len(c.Take()) > 0 || c.Closed || c.Aborted != nil {
			s.Error("a tick that would have been skipped had an effect")
		}
	})
}
