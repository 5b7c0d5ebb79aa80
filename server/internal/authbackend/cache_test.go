package authbackend

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

// backend counts its calls. It waits for the end of the call's context while it hangs.
type backend struct {
	calls int
	hangs bool
	err   error
}

func (b *backend) Close() {}

func (b *backend) Login(context.Context, auth.Login) (auth.Account, error) {
	return auth.Account{Authorizer: b}, nil
}

func (b *backend) Allows(ctx context.Context, _ auth.Request) (bool, error) {
	if b.hangs {
		<-ctx.Done()
		return true, ctx.Err()
	}
	b.calls++
	return b.err == nil, b.err
}

func TestCacheExpiresAndKeepsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backend{err: errors.New("down")}
		a, _ := Cache(b, time.Minute, true).Login(t.Context(), auth.Login{})
		ask := func(allowed bool, calls int) {
			t.Helper()
			if got, _ := a.Authorizer.Allows(t.Context(), auth.Request{}); got != allowed || b.calls != calls {
				t.Errorf("allowed %t after %d calls, want %t after %d", got, b.calls, allowed, calls)
			}
		}
		ask(false, 1)
		b.err = nil
		ask(true, 2)
		time.Sleep(time.Minute - time.Second)
		ask(true, 2)
		time.Sleep(time.Second)
		ask(true, 3)
	})
}

func TestCacheSeparatesPasswords(t *testing.T) {
	b := new(backend)
	c := Cache(b, time.Hour, true)
	for i, l := range []auth.Login{{Password: "old"}, {Password: "old", VHost: "/"}, {Password: "new"}} {
		a, _ := c.Login(t.Context(), l)
		a.Authorizer.Allows(t.Context(), auth.Request{})
		if want := max(i, 1); b.calls != want {
			t.Errorf("%d calls after login %d, want %d", b.calls, i, want)
		}
	}
}

// localBackend decides about the vhost itself, and fails otherwise.
type localBackend struct{ backend }

func (b *localBackend) Login(context.Context, auth.Login) (auth.Account, error) {
	return auth.Account{Authorizer: b}, nil
}

func (b *localBackend) Decide(r auth.Request) (allowed, decided bool) {
	return true, r.Resource == auth.VHost
}

func TestLocalDecisionHidesNoOutage(t *testing.T) {
	limited := Limit(&localBackend{backend{err: errors.New("down")}}, "test", 1, time.Hour, slog.New(slog.DiscardHandler))
	a, _ := limited.Login(t.Context(), auth.Login{})
	a.Authorizer.Allows(t.Context(), auth.Request{Operation: auth.Operation{Resource: auth.Queue}})
	allowed, err := a.Authorizer.Allows(t.Context(), auth.Request{})
	if !allowed || err != nil || !limited.Failing() {
		t.Errorf("allowed %t, error %v, failing %t", allowed, err, limited.Failing())
	}
}

func TestTableDropsTheOldestEntries(t *testing.T) {
	entries := table[int, bool]{ttl: time.Hour}
	for i := range 100 {
		entries.put(i, true, maxTableMemory/10-entryMemory)
	}
	if _, newest := entries.get(99); !newest || len(entries.entries) != 10 {
		t.Errorf("%d entries, with the newest: %t", len(entries.entries), newest)
	}
}

func TestLimitBoundsTheWaitForASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limited := Limit(&backend{hangs: true}, "test", 1, time.Second, slog.New(slog.DiscardHandler))
		a, _ := limited.Login(t.Context(), auth.Login{})
		results, start := make(chan error), time.Now()
		for range maxWaiting + 1 {
			go func() {
				allowed, err := a.Authorizer.Allows(t.Context(), auth.Request{})
				if allowed {
					t.Error("a failed call allowed the request")
				}
				results <- err
			}()
		}
		if err := <-results; !strings.Contains(err.Error(), "waiting already") || time.Since(start) != 0 {
			t.Errorf("the call beyond the limit: %v after %s", err, time.Since(start))
		}
		for range maxWaiting {
			<-results
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("the calls took %s", took)
		}
	})
}
