package offload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

const mib = 1 << 20

// scene is a Tier with a store of typical speed, on a fake clock. The bytes have no meaning; the tests of
// package stream check the content.
type scene struct {
	*Tier
	t       *testing.T
	failing atomic.Bool
	peak    atomic.Int64 // of the cache
}

func (s *scene) Get(_ context.Context, _ string, _, _ int64, read func(io.Reader) error) error {
	time.Sleep(30 * time.Millisecond) // the clock is fake
	s.peak.Store(max(s.peak.Load(), s.Status().CacheBytes))
	if s.failing.Load() {
		return errors.New("503")
	}
	return read(s)
}

func (*scene) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / (80 * mib)) // the clock is fake
	return len(p), nil
}

func play(t *testing.T, budget int64, test func(*scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{t: t}
		s.Tier = NewTier(NewIndex(vfs.NewMem(), "/"), Options{Store: s, CacheBytes: func() int64 { return budget }})
		defer s.Close()
		test(s)
		time.Sleep(3 * idleTime) // the clock is fake
		if status := s.Status(); status.CacheBytes != 0 || status.WaitingReaders != 0 {
			t.Errorf("an idle cache has %+v", status)
		}
	})
}

func (s *scene) add(stream, segments int, lengths ...int64) (files []File) {
	for n := range segments {
		f := File{Name: segmentName(stream, n)}
		for i, length := range lengths {
			f.Extents = append(f.Extents, Extent{Object: fmt.Sprint("data/", stream, "-", n, "-", i), Length: length})
		}
		files = append(files, f)
	}
	must.Succeed(s.t, s.Index.Add(files))
	return files
}

// consume reads in steps. A lost wake-up ends the test as a deadlock.
func (s *scene) consume(files []File, step int64, pause time.Duration) {
	signal := make(chan struct{}, 1000)
	k := s.NewCursor(func() { signal <- struct{}{} })
	defer k.Close()
	for _, f := range files {
		for pos := int64(0); pos < f.Size(); {
			n := min(step, f.Size()-pos)
			buf, _, err := k.Read(f.Name, pos, n, n)
			if err != nil {
				<-signal
				continue
			}
			pos += int64(len(buf.B))
			buf.Release()
			time.Sleep(pause) // the clock is fake
		}
	}
}

func TestSequentialReaderDownloadsEachByteOnce(t *testing.T) {
	for _, pause := range []time.Duration{0, 5 * time.Second} {
		play(t, DefaultCacheBytes, func(s *scene) {
			s.consume(s.add(1, 4, 32*mib, 32*mib, 100_000), 250_000, pause)
			if got := s.Status(); got.DownloadedBytes != got.Bytes || got.ReadBytes != got.Bytes || got.Requests > 300/4 {
				t.Errorf("with pauses of %v: %+v", pause, got)
			}
		})
	}
}

func TestReadAheadContinuesIntoTheNextSegments(t *testing.T) {
	play(t, DefaultCacheBytes, func(s *scene) {
		s.add(10, 1, mib) // another stream, whose names follow
		s.consume(s.add(1, 10, 50_000)[:2], 50_000, 0)
		if got := s.Status().Requests; got != 10 {
			t.Errorf("%d requests", got)
		}
	})
}

func TestManyReadersShareOneBudget(t *testing.T) {
	play(t, 8*mib, func(s *scene) {
		var readers sync.WaitGroup
		for stream := range 200 {
			files := s.add(stream, 1, 2*mib)
			readers.Go(func() { s.consume(files, 200_000, 0) })
		}
		readers.Wait()
		if got := s.Status(); s.peak.Load() > 8*mib || got.DownloadedBytes > got.Bytes*3/2 {
			t.Errorf("a peak of %d bytes, and %+v", s.peak.Load(), got)
		}
	})
}

func TestRangesBeyondTheBudgetTakeTurns(t *testing.T) {
	play(t, mib, func(s *scene) {
		idle := s.NewCursor(func() {}) // never returns for its bytes
		defer idle.Close()
		idle.Read(s.add(9, 1, mib)[0].Name, 0, mib, mib)
		var readers sync.WaitGroup
		for stream := range 3 {
			files := s.add(stream, 2, 6*mib)
			readers.Go(func() { s.consume(files, 6*mib, 0) })
		}
		readers.Wait()
		if s.peak.Load() != 6*mib {
			t.Errorf("a peak of %d bytes", s.peak.Load())
		}
	})
}

func TestFailedRequestsAreRepeatedSlowly(t *testing.T) {
	play(t, DefaultCacheBytes, func(s *scene) {
		s.SetVerified(nil)
		s.failing.Store(true)
		time.AfterFunc(time.Minute, func() {
			got := s.Status()
			if got.ReadError == nil || got.WaitingReaders != 1 || got.FailedRequests > 20 || len(s.Losses(1)) > 0 {
				t.Errorf("during the failure: %+v", got)
			}
			s.failing.Store(false)
		})
		s.consume(s.add(1, 1, mib), mib, time.Second)
		must.Succeed(s.t, s.Status().ReadError)
	})
}
