package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/vfs"
)

// The pause after a failed attempt doubles between these limits. The lower one also lets the broker
// free the segments that the attempt had pinned.
const (
	minRetryPause = time.Second
	maxRetryPause = 10 * time.Second
)

// stopMarkerTimeout keeps a hung store from delaying the stop of an idle broker.
const stopMarkerTimeout = time.Second

// Options configure a Writer.
type Options struct {
	RetryTime time.Duration // for the listings and downloads of a cleanup; see bucket.Persist

	Store     bucket.Store
	URL       string // of Store
	Source    backup.Source
	FS        vfs.FS // of OwnerFile
	OwnerFile string // a path

	Interval, Keep time.Duration
	NoSync         bool             // a power failure can replace committed bytes
	DiskLow        func() bool      // reports whether pins could soon block publishers
	Now            func() time.Time // the wall clock, which only names points
	Log            *slog.Logger

	// Lenient applies the rules of release 0.3.0. Any foreign point at the start makes the broker a guest, a
	// guest leaves no marker, a conflict pauses offloading, and a take-over is not checked.
	Lenient bool

	Offloading
}

// Writer writes the restore points of one broker in the background.
type Writer struct {
	o       Options
	wake    chan struct{} // holds one token
	running context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup // run, and the checks of take-overs

	// Owned by run.
	stopCleanups func()        // nil without a session that writes
	retryPause   time.Duration // 0 unless the last attempt failed
	gone         string        // the file that the last attempt lost
	pollFailed   bool          // the next attempt repeats the poll, and reports the error
	roundFailed  time.Time     // zero unless the last round of offloading failed

	mu         sync.Mutex // never held during I/O
	session    *session   // nil until the bucket has been listed; only run changes it
	next       *request   // nil if nobody waits for the next attempt
	current    time.Time  // when the bucket last had everything
	err        error
	cleanupErr error
}

// task says what accompanies a point. Each includes the smaller ones.
type task int

const (
	writeOnly task = iota
	offloadAfter
	surveyFirst
	takeOverFirst
)

// request is shared by all callers that wait for the same attempt.
type request struct {
	task task // the largest of theirs
	done chan struct{}
	err  error
}

// Start returns at once, without any I/O.
func Start(o Options) *Writer {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Writer{o: o, wake: make(chan struct{}, 1), running: ctx, cancel: cancel, current: time.Now()}
	w.workers.Go(func() { w.run(ctx) })
	return w
}

// Stop abandons all requests. It can wait for the Source, but never for the bucket.
func (w *Writer) Stop() {
	w.mu.Lock()
	w.cancel() // under the lock, so that TakeOver starts no further worker
	w.mu.Unlock()
	w.workers.Wait()
}

func (w *Writer) currentSession() *session {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.session
}

// Finish precedes a clean stop. It returns when a point has everything that was committed before the call,
// or an attempt has failed.
func (w *Writer) Finish(ctx context.Context) error {
	if err := w.await(ctx, writeOnly); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stopMarkerTimeout)
	defer cancel()
	// Without the marker, a take-over only takes longer.
	_ = putMarker(ctx, w.o.Store, stoppedDir+w.currentSession().writer)
	return nil
}

// Sync writes a point for an operator who is about to rely on it. It first lists the prefix, so that
// the point needs no object that has been lost since the last cleanup.
func (w *Writer) Sync(ctx context.Context) error { return w.await(ctx, surveyFirst) }

// TakeOver makes this broker the owner of all traces, and then writes a point. It continues if ctx ends.
func (w *Writer) TakeOver(ctx context.Context, overrides Overrides) error {
	if w.o.Lenient {
		return w.await(ctx, takeOverFirst)
	}
	r := &request{done: make(chan struct{})}
	w.mu.Lock()
	if w.running.Err() == nil {
		w.workers.Go(func() {
			defer close(r.done)
			r.err = w.checkTakeOver(w.running, overrides)
			if r.err != nil {
				w.o.Log.Warn("cannot take over the bucket", "error", r.err)
				return
			}
			r.err = w.await(w.running, takeOverFirst)
		})
	}
	w.mu.Unlock()
	return w.result(ctx, r)
}

var errStopped = errors.New("the broker is stopping or is no longer the cluster's leader; retry")

func (w *Writer) await(ctx context.Context, t task) error {
	w.mu.Lock()
	if w.next == nil {
		w.next = &request{done: make(chan struct{})}
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	r := w.next
	r.task = max(r.task, t)
	w.mu.Unlock()
	return w.result(ctx, r)
}

func (w *Writer) result(ctx context.Context, r *request) error {
	select {
	case <-r.done:
		return r.err
	case <-w.running.Done():
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *Writer) run(ctx context.Context) {
	defer w.endCleanups()
	w.inheritAge()
	timer := time.NewTimer(0)
	defer timer.Stop()
	// Polls have their own timer, because the interval can be longer than noticeDelay.
	polls := time.NewTicker(w.o.pollPeriod())
	defer polls.Stop()
	var urgency <-chan time.Time
	if w.o.Tier != nil {
		urgency = time.Tick(urgencyInterval)
	}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-w.wake:
		case <-urgency:
			if !w.offloadIsUrgent() {
				continue
			}
		case <-polls.C:
			if w.pollFindsNothing(ctx) {
				continue
			}
		}
		timer.Reset(w.serve(ctx))
	}
}

func (w *Writer) pollFindsNothing(ctx context.Context) bool {
	s := w.session
	if s == nil || s.guest || w.retryPause > 0 { // the next attempt lists the points anyway
		return true
	}
	if err := s.poll(ctx); err != nil {
		w.pollFailed = true
		return false
	}
	return !s.uploaded.needsBase()
}

// reportedRepeats is above the few attempts in which the first upload of a large directory catches up.
const reportedRepeats = 5

var errTooSlow = errors.New("the broker replaces its files faster than they are uploaded; " +
	"check the bandwidth to the bucket, and keep more than 1 GiB of disk space free")

// serve writes a point for the timer or a request, and returns the time until the next one.
func (w *Writer) serve(ctx context.Context) time.Duration {
	w.mu.Lock()
	r := cmp.Or(w.next, &request{task: offloadAfter, done: make(chan struct{})})
	w.next = nil
	w.mu.Unlock()
	began := time.Now()
	err := w.attemptWithOffload(ctx, r.task)
	for repeats := 1; w.shouldRepeat(err); repeats++ {
		if repeats == reportedRepeats {
			w.setError(errTooSlow)
		}
		select {
		case <-ctx.Done():
		case <-time.After(minRetryPause):
		}
		began = time.Now()
		err = w.attemptWithOffload(ctx, min(r.task, offloadAfter))
	}
	if ctx.Err() != nil {
		return 0
	}
	pause := w.record(began, err)
	r.err = err
	close(r.done)
	return pause
}

// ErrGuest reports that the prefix belongs to another broker.
var ErrGuest = errors.New("this broker writes no backup, because the prefix has the restore points of another broker")

const guestFix = `if this broker has lost its data, stop it and run "firemq restore"; ` +
	`otherwise use another prefix, or stop the other broker and run "firemq ctl bucket take-over"`

func (w *Writer) attempt(ctx context.Context, t task, due []string) error {
	err := ctx.Err()
	switch {
	case err != nil:
	case w.session == nil || t == takeOverFirst:
		err = w.open(ctx, t == takeOverFirst)
	case w.session.guest:
		err = w.pollAsGuest(ctx)
	case t == surveyFirst:
		err = w.session.recheck(ctx)
	}
	if err != nil {
		return err
	}
	s := w.session
	if s.guest {
		s.markGuest(ctx)
		return fmt.Errorf("%w (writer %s); %s", ErrGuest, s.rival, guestFix)
	}
	// After a long outage or pause, another owner may have removed what the next point would refer to.
	// An idle broker also needs a request to learn whether a failure has ended.
	if w.retryPause > 0 || w.pollFailed || time.Since(s.polled) > 2*pollInterval {
		w.pollFailed = false
		if err := s.poll(ctx); err != nil {
			return err
		}
	}
	// While the bucket fails, one attempt after the other would otherwise keep segments pinned.
	return s.writePoint(ctx, w.retryPause == 0, due...)
}

func (w *Writer) pollAsGuest(ctx context.Context) error {
	guest, err := w.session.remainsGuest(ctx)
	if err != nil || guest {
		return err
	}
	return w.open(ctx, false)
}

func (w *Writer) open(ctx context.Context, takeOver bool) error {
	w.endCleanups()
	defer w.startCleanups(ctx) // after an error, the previous session continues
	s, err := openSession(ctx, &w.o, takeOver)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.session = s
	w.cleanupErr = nil
	return nil
}

// shouldRepeat reports whether an attempt was only too slow. A file that two captures in a row list
// but cannot read was not removed by the broker, and is an error.
func (w *Writer) shouldRepeat(err error) bool {
	before := w.gone
	w.gone = ""
	if read, ok := errors.AsType[*readError](err); ok && errors.Is(err, backup.ErrGone) {
		w.gone = read.name
	}
	if w.gone == "" || w.gone == before {
		return errors.Is(err, errOutdated)
	}
	w.o.Log.Debug("a file was removed before its upload; starting a newer restore point", "file", w.gone)
	w.retryPause = 0
	return true
}

// setError logs only the beginning and the end of a failure.
func (w *Writer) setError(err error) {
	w.mu.Lock()
	before := w.err
	w.err = err
	w.mu.Unlock()
	switch {
	case err != nil && before == nil:
		w.o.Log.Error("cannot write a restore point; retrying", "error", err)
	case err == nil && before != nil:
		w.o.Log.Info("requests to the bucket succeed again")
	}
}

// record updates the status with the result of an attempt, and returns the time until the next one.
func (w *Writer) record(began time.Time, err error) time.Duration {
	if err != nil && !errors.Is(err, ErrGuest) {
		w.setError(err)
		w.retryPause = min(max(2*w.retryPause, minRetryPause), maxRetryPause)
		if isWrongBucket(err) { // the check can list millions of objects
			return max(w.retryPause, min(10*time.Since(began), cleanupDelay))
		}
		return w.retryPause
	}
	w.setError(nil)
	w.retryPause = 0
	if err != nil {
		return w.o.pollPeriod()
	}
	w.mu.Lock()
	w.current = began
	w.mu.Unlock()
	// The next upload probably takes as long, and should end an interval after this capture.
	took := time.Since(began)
	return max(w.o.Interval-2*took, w.o.Interval/2-took, min(w.o.Interval/2, minRetryPause))
}

// inheritAge keeps a restart or failover during an outage from resolving the alert on the age.
func (w *Writer) inheritAge() {
	owner, _ := readOwnership(w.o.FS, w.o.OwnerFile) // the first attempt reports an error
	if owner.Point.IsZero() {
		return
	}
	age := w.o.Now().Sub(owner.Point)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current = time.Now().Add(-max(age, 0))
}

// startCleanups runs them on their own goroutine, because one can take many intervals.
func (w *Writer) startCleanups(ctx context.Context) {
	s := w.session
	if s == nil || s.guest {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	w.stopCleanups = func() {
		cancel()
		running.Wait()
	}
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(max(s.untilCleanup(), cleanupDelay)):
			}
			err := s.cleanup(ctx)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				w.o.Log.Warn("cannot remove expired restore points; retrying in an hour", "error", err)
			}
			w.mu.Lock()
			w.cleanupErr = err
			w.mu.Unlock()
		}
	})
}

func (w *Writer) endCleanups() {
	if w.stopCleanups != nil {
		w.stopCleanups()
		w.stopCleanups = nil
	}
}
