package server

import (
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
)

// A broker that loses its term during a stall never reports that the stall has ended.
func TestJournalStallEndsWithItsTerm(t *testing.T) {
	tier.System(t)
	s, err := Start(t.Context(), Options{AMQP: "127.0.0.1:0", Data: t.TempDir(), NodeName: "a", Cluster: Cluster{
		Listen: "127.0.0.1:0", Peers: []string{"a=127.0.0.1:1"}, SecretFile: testSecret, ElectionTimeout: time.Minute,
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { s.Shutdown(within(t)) }()
	await := func(what string, done func() bool) {
		t.Helper()
		for deadline, tick := time.Now().Add(30*time.Second), time.Tick(time.Millisecond); !done(); <-tick {
			if time.Now().After(deadline) {
				t.Fatal("timed out until", what)
			}
		}
	}
	await("the node leads", func() bool { return s.current.Load().term != nil })
	s.brokerOptions().OnStall(syscall.ENOSPC)
	await("the alarm begins", func() bool { return s.Resources().DiskAlarm })
	s.current.Load().term.Abandon()
	await("the alarm ends", func() bool { return !s.Resources().DiskAlarm })
}
