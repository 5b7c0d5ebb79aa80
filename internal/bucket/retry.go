package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	maxAttempts  = 5
	maxCostly    = 3                      // attempts of one request that may time out or download wrong content
	firstBackoff = 200 * time.Millisecond // doubles with each attempt
	maxBackoff   = 10 * time.Second
	// maxDoublings bounds the growth of a persistent request's timeout.
	maxDoublings = 3

	// DefaultRetryTime is the usual time for Persist.
	DefaultRetryTime = 5 * time.Minute
)

// persistence has the arguments of Persist.
type persistence struct {
	limit  time.Duration
	report func(error)
}

type persistenceKey struct{}

// Persist returns a context for a long task that one failed request would end. Such a request is
// repeated until it has failed for limit, and each timeout doubles the next one. report, which may be
// nil, gets the error of each attempt that an ordinary request would not repeat.
//
// A store that has never responded gets only the ordinary attempts, because its address may be wrong.
func Persist(ctx context.Context, limit time.Duration, report func(error)) context.Context {
	return context.WithValue(ctx, persistenceKey{}, persistence{limit, report})
}

// transient marks an error that deserves another attempt.
type transient struct{ error }

func (t transient) Unwrap() error { return t.error }

// postponed is the error of a response with Retry-After.
type postponed struct {
	error
	delay time.Duration
}

// withRetryAfter adds the delay that a response asks for to its error.
func withRetryAfter(err error, header http.Header) error {
	text := header.Get("Retry-After")
	seconds, _ := strconv.ParseUint(text, 10, 31) // 0 for a date
	delay := time.Duration(seconds) * time.Second
	if date, err := http.ParseTime(text); err == nil {
		delay = time.Until(date)
	}
	return postponed{err, delay}
}

// request is the series of attempts for one object or one page. It belongs to the caller's goroutine.
type request struct {
	persistence
	client         *Client
	ctx            context.Context
	operation, key string
	counter        *atomic.Int64

	failures, stalls, corrupt int
	failingSince              time.Time
	doublings                 int // of the timeout
}

func (c *Client) newRequest(ctx context.Context, operation, key string, counter *atomic.Int64) *request {
	p, _ := ctx.Value(persistenceKey{}).(persistence)
	return &request{persistence: p, client: c, ctx: ctx, operation: operation, key: key, counter: counter}
}

// successor returns the request for the next page, which is likely to be as slow.
func (r *request) successor() *request {
	next := r.client.newRequest(r.ctx, r.operation, r.key, r.counter)
	next.doublings = r.doublings
	return next
}

// run calls try until it succeeds or the attempts are used up.
func (r *request) run(try func(*attempt) error) error {
	for {
		a, err := r.begin()
		if err != nil {
			return err
		}
		err = try(a)
		a.close()
		if err == nil {
			r.client.responded.Store(true)
			return nil
		}
		err = r.backOff(err)
		if err != nil {
			return err
		}
	}
}

// begin returns the next attempt, which the caller must close.
func (r *request) begin() (*attempt, error) {
	if r.ctx.Err() != nil || r.client.closed.Err() != nil {
		return nil, r.describe(cmp.Or(r.ctx.Err(), errClosed))
	}
	r.counter.Add(1)
	timeout := r.client.timeout
	if r.limit > 0 {
		timeout <<= min(r.doublings, maxDoublings)
	}
	return r.client.newAttempt(r.ctx, timeout), nil
}

// backOff follows a failed attempt. It returns the request's final error, or nil when the next attempt
// is due.
func (r *request) backOff(err error) error {
	if r.ctx.Err() != nil {
		return r.describe(r.ctx.Err())
	}
	r.count(err)
	// Without unwrapping, because a callback can return the final error of another request.
	_, repeatable := err.(transient)
	if !repeatable || r.corrupt == maxCostly {
		return r.describe(err)
	}
	left := r.limit - time.Since(r.failingSince)
	exhausted := r.failures >= maxAttempts || r.stalls+r.corrupt >= maxCostly
	if exhausted && (left <= 0 || !r.client.responded.Load()) {
		return r.describe(err)
	}
	if exhausted && r.report != nil {
		r.report(r.describe(err))
	}
	if errors.Is(err, ErrCorrupt) {
		return nil // a pause does not help, and a caller can have many damaged ranges to check
	}
	backoff := min(firstBackoff<<min(r.failures-1, 10), maxBackoff)
	asked, _ := errors.AsType[postponed](err)
	pause := max(backoff/2, min(asked.delay, max(left, maxBackoff))) + rand.N(backoff/2)
	select {
	case <-time.After(pause):
	case <-r.ctx.Done():
	case <-r.client.closed.Done():
	}
	return nil
}

func (r *request) count(err error) {
	r.client.failures.Add(1)
	r.failures++
	if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	switch {
	case errors.Is(err, errStalled):
		r.stalls++
		r.doublings++
	case errors.Is(err, ErrCorrupt):
		r.corrupt++
	}
}

func (r *request) describe(err error) error {
	return fmt.Errorf("%s %s/%s: %w", r.operation, r.client.url, r.key, err)
}
