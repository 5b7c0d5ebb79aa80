package readahead

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/pool"
)

const bodySize = 1000

var errDisk = errors.New("disk failure")

// disk has a message at every position, and counts what is read from it.
type disk struct {
	caches bool
	broken uint64 // a position that cannot be read

	mu              sync.Mutex
	cached          []extent
	requests, bytes int64
}

func messageAt(pos uint64) *message.Message {
	m := message.New(message.Attributes{}, nil, nil, nil, bodySize)
	m.SetPosition(pos)
	return m
}

func (d *disk) TryLoad(pos uint64, _ int64) *message.Message {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.ContainsFunc(d.cached, func(x extent) bool { return x.from <= pos && pos+bodySize <= x.to }) {
		return nil
	}
	return messageAt(pos)
}

func (d *disk) Load(pos uint64) (*message.Message, error) {
	if pos == d.broken {
		return nil, errDisk
	}
	d.Warm(pos, bodySize)
	return messageAt(pos), nil
}

func (d *disk) Warm(pos uint64, n int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.caches {
		d.cached = append(d.cached, extent{pos, pos + uint64(n)})
		d.requests++
		d.bytes += n
	}
	return d.caches
}

func (*disk) Prefetch(uint64, int64)       {}
func (*disk) SameSegment(a, b uint64) bool { return a>>25 == b>>25 }

func spaced(n int, distance uint64) (refs []Ref) {
	for i := range uint64(n) {
		refs = append(refs, Ref{Pos: 4096 + i*distance, Size: bodySize})
	}
	return refs
}

// consume takes the first n messages as a queue does, and returns how many it got before an error.
func consume(t *testing.T, w *Window, refs []Ref, n int) (taken int, err error) {
	for taken < n {
		m, err := w.Take(refs[taken].Pos, 0)
		switch {
		case err != nil:
			return taken, err
		case m == nil:
			w.Fetch(refs[taken].Pos, slices.Values(refs[taken:]), func() {})
			w.r.Wait()
		case m.Position() != refs[taken].Pos:
			t.Fatalf("message %d has position %d", taken, m.Position())
		default:
			m.Release()
			taken++
		}
	}
	return taken, nil
}

func TestRequestsAndBytes(t *testing.T) {
	for name, c := range map[string]struct {
		distance              uint64
		consumed              int
		maxRequests, maxBytes int64
	}{
		"neighbours share a request":      {1100, 10_000, 70, 11_100_000},
		"other queues' bytes are skipped": {55_000, 10_000, 10_000, 12_600_000},
		"one get reads little":            {1100, 1, 2, minFetchBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &disk{caches: true}
			r := New(d)
			defer r.Close()
			_, err := consume(t, r.NewWindow(), spaced(10_000, c.distance), c.consumed)
			if err != nil || d.requests > c.maxRequests || d.bytes > c.maxBytes {
				t.Errorf("%s: %d requests, %d bytes, error %v", name, d.requests, d.bytes, err)
			}
		})
	}
}

func TestMemoryWithoutAPageCacheIsBoundedAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := pool.Lent(pool.Messages)
		r := New(&disk{})
		defer r.Close()
		refs := spaced(1000, 1100)
		for range 1000 {
			if _, err := consume(t, r.NewWindow(), refs, 2); err != nil {
				t.Fatal(err)
			}
		}
		if held := r.heldBytes.Load(); held < maxHeldBytes/2 || held > maxHeldBytes+messageOverhead {
			t.Errorf("%d bytes are held", held)
		}
		time.Sleep(3 * sweepInterval)
		if lent := pool.Lent(pool.Messages) - before; lent != 0 || r.heldBytes.Load() != 0 {
			t.Errorf("%d bytes are still lent", lent)
		}
	})
}

func TestErrorBelongsToItsMessage(t *testing.T) {
	refs := spaced(10, 1100)
	d := &disk{broken: refs[5].Pos}
	r := New(d)
	defer r.Close()
	w := r.NewWindow()
	if taken, err := consume(t, w, refs, 10); taken != 5 || err != errDisk {
		t.Fatalf("%d messages, then %v", taken, err)
	}
	d.broken = 0
	if _, err := consume(t, w, refs[5:], 5); err != nil {
		t.Errorf("after the disk has recovered: %v", err)
	}
}

func TestCloseReleasesResults(t *testing.T) {
	r := New(&disk{})
	w := r.NewWindow()
	consume(t, w, spaced(10, 1100), 1)
	r.Close()
	if r.heldBytes.Load() != 0 || w.Fetch(4096, nil, nil) {
		t.Error("the reader is still in use")
	}
}
