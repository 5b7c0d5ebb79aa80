package admission

import (
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

var client = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

func newGate(maxBusy, maxPending int) *Gate {
	return New(Options{MaxBusy: maxBusy, MaxPending: maxPending, Log: slog.New(slog.DiscardHandler)})
}

// advance moves the fake clock of a synctest bubble, and lets its timers run.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func wantAdmitted(t *testing.T, ticket *Ticket, want bool) {
	t.Helper()
	if got := ticket.isAdmitted(); got != want {
		t.Fatalf("admitted: %t, want %t; %+v", got, want, ticket.gate.Stats())
	}
}

func TestOnlyBusyTicketsDelayOthers(t *testing.T) {
	g := newGate(1, 10)
	first, cancelled, second, third := g.Enqueue(client), g.Enqueue(client), g.Enqueue(client), g.Enqueue(client)
	cancelled.Done()
	wantAdmitted(t, first, true)
	wantAdmitted(t, second, false)

	first.Idle()
	wantAdmitted(t, second, true)
	wantAdmitted(t, third, false)

	first.Busy() // a client that has been admitted never queues again
	second.Done()
	wantAdmitted(t, third, false)

	first.Done()
	first.Idle()
	wantAdmitted(t, third, true)
	wantAdmitted(t, g.Enqueue(client), false)
	if s := g.Stats(); s.Waiting != 1 || s.Pending != 1 {
		t.Errorf("%+v, want one waiting and one pending", s)
	}
}

func TestOnlySlowClientsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(10, 2)
		served, trickling := g.Enqueue(client), g.Enqueue(client)
		served.OnEvict(func() { t.Error("a client that waits for the broker was evicted") })
		evicted := make(chan struct{})
		trickling.OnEvict(func() { close(evicted) })
		next := g.Enqueue(client)
		advance(10 * SlowAfter)
		wantAdmitted(t, next, false)

		trickling.Idle()
		for range slowInTotal/time.Second - 1 {
			advance(time.Second)
			trickling.Busy()
			trickling.Idle()
		}
		wantAdmitted(t, next, false)
		advance(time.Second + evictionRetry)
		wantAdmitted(t, next, true)
		<-evicted
		if s := g.Stats(); s.Evicted != 1 || s.Pending != 2 {
			t.Errorf("%+v, want one evicted and two pending", s)
		}
	})
}

func TestWaitingClientsAreRefusedWhenWaitingCannotHelp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(1, 2)
		lost := time.Now().Add(time.Minute)
		g.opt.Unavailable = func() error {
			if time.Now().Before(lost) {
				return nil
			}
			return net.ErrClosed
		}
		first := g.Enter(client, nil)
		if g.Enter(client, nil) != nil || time.Since(lost).Abs() > unavailableCheck {
			t.Errorf("the second client's wait ended %s after the loss", time.Since(lost))
		}
		first.Done()
		if g.Enter(client, nil) == nil {
			t.Error("a client that needs no wait was refused")
		}
		if s := g.Stats(); s.Refused != 1 || s.Waiting != 0 {
			t.Errorf("%+v, want one refused and none waiting", s)
		}
	})
}

func TestSlowClientStaysWhileThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(1, 2)
		slow := g.Enqueue(client)
		slow.OnEvict(func() { t.Error("evicted") })
		slow.Idle()
		advance(10 * SlowAfter)
		wantAdmitted(t, g.Enqueue(client), true)
		advance(10 * SlowAfter)
		if !slow.Slow() {
			t.Error("a silent client is not slow")
		}
	})
}
