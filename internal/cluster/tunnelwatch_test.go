package cluster

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

func TestTunnelSilenceGrowsOnlyWhileThePeerResponds(t *testing.T) {
	random := seeded.Rand(t)
	var s tunnelSilence
	var received, uptime int64
	for range 1000 {
		for range random.IntN(100) { // the peer or the network pauses
			s.observe(received, uptime)
		}
		reports := random.IntN(20)
		for range reports { // only this connection is stuck
			uptime += 1 + random.Int64N(60_000)
			s.observe(received, uptime)
		}
		if want := time.Duration(reports) * keepAliveInterval; s.length != want {
			t.Fatalf("the silence is %v after %d reports, want %v", s.length, reports, want)
		}
		received++ // the slowest link
		arrived := s.observe(received, uptime)
		if !arrived || s.length != 0 {
			t.Fatalf("the silence is %v after a byte; arrived: %t", s.length, arrived)
		}
	}
}
