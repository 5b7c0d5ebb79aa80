// Package authbackend wraps an auth.Backend with limits and with a cache.
package authbackend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
}

// Limit allows b that many concurrent calls. timeout includes the wait for a free slot.
func Limit(b Backend, name string, calls int, timeout time.Duration, log *slog.Logger) *Limited {
	l := &Limited{backend: b, name: name, timeout: timeout, log: log, slots: make(chan struct{}, calls)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Close fails all current and later calls.
func (l *Limited) Close() {
	l.close()
	l.backend.Close()
}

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
	err = l.call(ctx, func(ctx context.Context) error {
		allowed, err = l.authorizer.Allows(ctx, r)
		return err
	})
	details := []any{"backend", l.name, "user", clip(r.User), "vhost", r.VHost, "resource", r.Resource.String()}
	if r.Resource != auth.VHost {
		details = append(details, "name", clip(r.Name), "permission", r.Right.String())
	}
	switch {
	case err == nil:
		l.record(false)
		l.log.Debug("backend decided", append(details, "routing_key", clip(r.Key), "allowed", allowed)...)
	case ctx.Err() == nil: // otherwise the connection has ended
		l.record(true)
		l.log.Error("authorization backend failed", append(details, "error", err)...)
	}
	return allowed && err == nil, err
}

func (l *Limited) call(ctx context.Context, f func(context.Context) error) error {
	defer l.waiting.Add(-1)
	if l.waiting.Add(1) > maxWaiting {
		return fmt.Errorf("%d requests are waiting already", maxWaiting)
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	defer context.AfterFunc(l.closed, cancel)()
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return fmt.Errorf("all %d connections were busy: %w", cap(l.slots), ctx.Err())
	}
	err := f(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("no response within %s: %w", l.timeout, err)
	}
	return err
}

func clip(s string) string { return s[:min(len(s), loggedText)] }
