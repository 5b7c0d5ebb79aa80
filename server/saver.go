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
	dir     *datadir.Dir // nil: nothing is kept
	log     *slog.Logger
	b       *broker.Broker     // set by start
	wake    chan struct{}      // holds one token: something changed
	corrupt chan struct{}      // holds one token: a read has lost messages
	flushes chan chan struct{} // each is closed after its save
	quit    func()             // set by start
	over    chan struct{}

	pending atomic.Bool           // a change is neither saved nor being saved
	failure atomic.Pointer[error] // result of the last save; nil before the first

	writing   sync.Mutex // held by saveIf: the outermost lock
	userEpoch uint64     // of the saved users; guarded by writing
}

func newSaver(dir *datadir.Dir, log *slog.Logger) *saver {
	return &saver{
		dir: dir, log: log, wake: make(chan struct{}, 1), corrupt: make(chan struct{}, 1),
		flushes: make(chan chan struct{}), over: make(chan struct{}),
	}
}

// changed asks for a rewrite. Any goroutine; never blocks.
func (s *saver) changed() {
	s.pending.Store(true)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// foundCorrupt asks for a record of a loss. Any goroutine; never blocks.
func (s *saver) foundCorrupt() {
	select {
	case s.corrupt <- struct{}{}:
	default:
	}
}

func (s *saver) start(b *broker.Broker) {
	s.b, s.userEpoch = b, b.Users().Epoch()
	ctx, quit := context.WithCancel(context.Background())
	s.quit = quit
	go s.run(ctx)
}

func (s *saver) run(ctx context.Context) {
	defer close(s.over)
	var took time.Duration
	var due <-chan time.Time // nil until a change
	wake := s.wake           // nil while a save is due
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-wake:
			wake, due = nil, time.After(saveAfter(took))
		case <-due:
			wake, due = s.wake, nil
			if s.pending.Load() {
				began := time.Now()
				s.saveOrRetry(ctx)
				took = time.Since(began)
			}
		case <-s.corrupt:
			s.dir.RecordCorrupt(s.log)
		case done := <-s.flushes:
			s.saveOrRetry(context.Background()) // stop would have to begin again
			close(done)
		}
	}
}

func (s *saver) saveOrRetry(ctx context.Context) {
	err := s.saveIf(ctx, s.pending.Load)
	if err != nil && ctx.Err() == nil {
		s.log.Error("cannot save definitions.json; retrying (the journal retains the changes)", "error", err)
		s.changed()
	}
}

// flush saves a pending change without the usual delay. The save continues if ctx ends first.
func (s *saver) flush(ctx context.Context) {
	done := make(chan struct{})
	select {
	case s.flushes <- done:
	case <-s.over:
		return
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// now rewrites the file with the state at this moment.
func (s *saver) now() error {
	return s.saveIf(context.Background(), func() bool { return true })
}

// saveIf calls needed after any save in progress has ended. It abandons the write when ctx ends.
func (s *saver) saveIf(ctx context.Context, needed func() bool) (err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.dir == nil || !needed() {
		return nil
	}
	// Before the snapshot, so that a concurrent change is either in it or pending.
	s.pending.Store(false)
	s.userEpoch = s.b.Users().Epoch()
	defer func() {
		s.failure.Store(&err)
		if err != nil {
			s.pending.Store(true)
		}
	}()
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

// stop ends the goroutine and leaves current definitions, which the last checkpoint needs. It
// abandons a delayed write in progress, which with large definitions could use up the shutdown
// timeout for a file that is replaced at once.
func (s *saver) stop() error {
	if s.b == nil {
		return nil
	}
	s.quit()
	<-s.over
	if len(s.corrupt) > 0 {
		s.dir.RecordCorrupt(s.log)
	}
	return s.saveIf(context.Background(), s.outdated)
}

// outdated also finds the differences that no call of changed reports. writing must be held.
func (s *saver) outdated() bool {
	return s.pending.Load() ||
		s.userEpoch != s.b.Users().Epoch() || // an embedding program can omit UsersChanged
		s.b.HasUnloggedTopics() ||
		!s.dir.Intact() // the broker may have the only good copy
}
