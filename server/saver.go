package server

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
)

// A change of topology waits for others before definitions.json is rewritten, which takes the longer the more there is in it: so
// long, or saveShare times as long as that took the last time, but no longer than saveMost. So it is a small part of what
// very many declarations cost. The journal holds the changes meanwhile.
const (
	saveDelay = 500 * time.Millisecond
	saveShare = 4
	saveMost  = time.Minute
)

func saveAfter(took time.Duration) time.Duration {
	return min(max(saveDelay, saveShare*took), saveMost)
}

// saver rewrites definitions.json shortly after a durable change.
type saver struct {
	dir  *datadir.Dir // nil: nothing is kept
	log  *slog.Logger
	b    *broker.Broker // set by start
	wake chan struct{}  // holds one token: something changed
	quit func()         // set by start
	over chan struct{}

	writing sync.Mutex            // held by now: the outermost lock
	failure atomic.Pointer[error] // result of the last save; nil before the first
}

func newSaver(dir *datadir.Dir, log *slog.Logger) *saver {
	return &saver{dir: dir, log: log, wake: make(chan struct{}, 1), over: make(chan struct{})}
}

// changed asks for a rewrite. Any goroutine; never blocks.
func (s *saver) changed() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *saver) start(b *broker.Broker) {
	s.b = b
	ctx, quit := context.WithCancel(context.Background())
	s.quit = quit
	go s.run(ctx)
}

func (s *saver) run(ctx context.Context) {
	defer close(s.over)
	for took := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		delay := time.NewTimer(saveAfter(took))
		select {
		case <-ctx.Done():
			delay.Stop()
			return
		case <-delay.C:
		}
		began := time.Now()
		err := s.save(ctx)
		if ctx.Err() != nil {
			return
		}
		if took = time.Since(began); err != nil {
			s.log.Error("cannot save definitions.json; retrying (the journal retains the changes)", "error", err)
			s.changed()
		}
	}
}

// now rewrites the file with the state at this moment. A start calls it beside the goroutine, which a change of that
// start may have woken: two at once would write the same file beside definitions.json, and the later of their states
// might not be the one that stays.
func (s *saver) now() error { return s.save(context.Background()) }

// save is now, but abandons the write when ctx ends.
func (s *saver) save(ctx context.Context) (err error) {
	if s.dir == nil {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	defer func() { s.failure.Store(&err) }()
	snap := s.b.Snapshot()
	if err := s.b.Commit(&snap); err != nil {
		return err
	}
	if err := s.dir.Save(ctx, &snap); err != nil {
		return err
	}
	s.b.Saved(&snap)
	return nil
}

// stop ends the goroutine and writes the final state. It abandons a write in progress, which with
// large definitions could use up the shutdown timeout for a file that is replaced at once.
func (s *saver) stop() error {
	if s.b == nil {
		return nil
	}
	s.quit()
	<-s.over
	return s.now()
}
