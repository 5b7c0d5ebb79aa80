// Package authbackend wraps an auth.Backend with limits and with a cache.
package authbackend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

const (
	maxWaiting = 10_000 // calls per backend, including those in progress; more fail at once
	loggedText = 255    // bytes of a client's text in the log
)

// Backend is an auth.Backend that holds connections. Close may be called several times.
type Backend interface {
	auth.Backend
	Close()
}

// LocalAuthorizer is an auth.Authorizer that can decide some requests without its backend. Such a
// decision waits for no slot, and says nothing about the backend's health.
type LocalAuthorizer interface {
	Decide(r auth.Request) (allowed, decided bool)
}

// Limited bounds the calls of a backend in time and number, and logs their failures.
type Limited struct {
	backend Backend
	name    string
	timeout time.Duration
	log     *slog.Logger

	slots    chan struct{}
	waiting  atomic.Int64
	failing  atomic.Bool
	failures atomic.Uint64
	closed   context.Context
	close    context.CancelFunc

	mu        sync.Mutex
	responses uint64        // calls that ended before their timeout; guarded by mu
	hung      chan struct{} // closed while the backend does not respond; guarded by mu
}

// Limit allows b that many concurrent calls. timeout does not include the wait for a free slot:
// under overload, every call would start with too little time to finish. Waiting calls fail when
// the backend has not responded to any call for a whole timeout.
func Limit(b Backend, name string, calls int, timeout time.Duration, log *slog.Logger) *Limited {
	l := &Limited{backend: b, name: name, timeout: timeout, log: log, slots: make(chan struct{}, calls), hung: make(chan struct{})}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Close fails all current and later calls.
func (l *Limited) Close() {
	l.close()
	l.backend.Close()
}

// Connections returns the limit of concurrent calls.
func (l *Limited) Connections() int { return cap(l.slots) }

// Failing reports whether the last call failed. A refusal is no failure.
func (l *Limited) Failing() bool { return l.failing.Load() }

// Failures returns the number of calls that have failed.
func (l *Limited) Failures() uint64 { return l.failures.Load() }

// record notes the outcome of a call whose connection still waits for it.
func (l *Limited) record(failed bool) {
	l.failing.Store(failed)
	if failed {
		l.failures.Add(1)
	}
}

// Login implements auth.Backend.
func (l *Limited) Login(ctx context.Context, login auth.Login) (a auth.Account, err error) {
	err = l.call(ctx, func(ctx context.Context) error {
		a, err = l.backend.Login(ctx, login)
		return err
	})
	_, refused := errors.AsType[*auth.LoginError](err)
	if ctx.Err() == nil {
		l.record(err != nil && !refused)
	}
	if refused {
		return auth.Account{}, err
	}
	if err != nil {
		l.log.Error("authentication backend failed", "backend", l.name, "user", clip(login.User), "error", err)
		return auth.Account{}, fmt.Errorf("backend %s failed: %w", l.name, err)
	}
	a.Authorizer = limitedAuthorizer{l, a.Authorizer}
	return a, nil
}

type limitedAuthorizer struct {
	*Limited
	authorizer auth.Authorizer
}

func (l limitedAuthorizer) Allows(ctx context.Context, r auth.Request) (allowed bool, err error) {
	decided := false
	if local, ok := l.authorizer.(LocalAuthorizer); ok {
		allowed, decided = local.Decide(r)
	}
	if !decided {
		err = l.call(ctx, func(ctx context.Context) error {
			allowed, err = l.authorizer.Allows(ctx, r)
			return err
		})
		if err == nil || ctx.Err() == nil {
			l.record(err != nil)
		}
	}
	details := []any{"backend", l.name, "user", clip(r.User), "vhost", r.VHost, "resource", r.Resource.String()}
	if r.Resource != auth.VHost {
		details = append(details, "name", clip(r.Name), "permission", r.Right.String())
	}
	switch {
	case err == nil:
		l.log.Debug("backend decided", append(details, "routing_key", clip(r.Key), "allowed", allowed)...)
	case ctx.Err() == nil: // otherwise the connection has ended
		l.log.Error("authorization backend failed", append(details, "error", err)...)
	}
	return allowed && err == nil, err
}

func (l *Limited) call(ctx context.Context, f func(context.Context) error) error {
	defer l.waiting.Add(-1)
	if l.waiting.Add(1) > maxWaiting {
		return fmt.Errorf("%d requests are waiting already", maxWaiting)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.closed, cancel)()
	err := l.takeSlot(ctx)
	if err != nil {
		return fmt.Errorf("all %d connections were busy: %w", cap(l.slots), err)
	}
	defer func() { <-l.slots }()
	deadline := time.Now().Add(l.timeout)
	timed, stop := context.WithDeadline(ctx, deadline)
	defer stop()
	responses, _ := l.progress()
	err = f(timed)
	switch {
	case ctx.Err() != nil: // says nothing about the backend
	case err != nil && !time.Now().Before(deadline):
		l.noteTimeout(responses)
		return fmt.Errorf("no response within %s: %w", l.timeout, err)
	default:
		l.noteResponse()
	}
	return err
}

// takeSlot prefers a free slot even if the backend hangs, so that its recovery is noticed.
func (l *Limited) takeSlot(ctx context.Context) error {
	select {
	case l.slots <- struct{}{}:
		return nil
	default:
	}
	_, hung := l.progress()
	select {
	case l.slots <- struct{}{}:
		return nil
	case <-hung:
		return fmt.Errorf("no response within %s", l.timeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *Limited) progress() (responses uint64, hung <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.responses, l.hung
}

// noteTimeout fails the waiting calls if the number of responses is still the given one.
func (l *Limited) noteTimeout(responses uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.responses == responses && !isClosed(l.hung) {
		close(l.hung)
	}
}

func (l *Limited) noteResponse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.responses++
	if isClosed(l.hung) {
		l.hung = make(chan struct{})
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func clip(s string) string { return s[:min(len(s), loggedText)] }
