package readahead

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/message"
)

const pageBytes = 4096

// volume serves 3,000 requests or 125 MiB per second, in order, into a page cache.
type volume struct {
	mu      sync.Mutex
	arrives map[uint64]time.Time // by page
	idleAt  time.Time
	maxWait time.Duration // of a request, such as a commit
	bytes   int
}

// request returns when the range will be cached.
func (v *volume) request(pos uint64, n int64) (at time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var missing []uint64
	for page := pos / pageBytes; page*pageBytes < pos+uint64(n); page++ {
		if arrives, requested := v.arrives[page]; !requested {
			missing = append(missing, page)
		} else if arrives.After(at) {
			at = arrives
		}
	}
	if missing == nil {
		return at
	}
	bytes := len(missing) * pageBytes
	wait := max(0, time.Until(v.idleAt)) + max(time.Second/3000, time.Duration(bytes)*time.Second/(125<<20))
	v.idleAt = time.Now().Add(wait)
	v.maxWait = max(v.maxWait, wait)
	v.bytes += bytes
	for _, page := range missing {
		v.arrives[page] = v.idleAt
	}
	return v.idleAt
}

func (v *volume) TryLoad(pos uint64, _ int64) *message.Message {
	v.mu.Lock()
	defer v.mu.Unlock()
	if arrives, requested := v.arrives[pos/pageBytes]; !requested || time.Until(arrives) > 0 {
		return nil
	}
	return messageAt(pos)
}

func (v *volume) Load(pos uint64) (*message.Message, error) {
	v.Warm(pos, bodySize)
	return messageAt(pos), nil
}

func (v *volume) Warm(pos uint64, n int64) bool {
	time.Sleep(time.Until(v.request(pos, n))) // on the clock of synctest
	return true
}

func (v *volume) Prefetch(pos uint64, n int64) { v.request(pos, n) }
func (*volume) SameSegment(a, b uint64) bool   { return a>>25 == b>>25 }

func drain(w *Window, refs []Ref) {
	ready := make(chan bool, 1)
	for len(refs) > 0 {
		if m, _ := w.Take(refs[0].Pos, 0); m != nil {
			m.Release()
			refs = refs[1:]
			continue
		}
		w.Fetch(refs[0].Pos, slices.Values(refs), func() { ready <- true })
		<-ready
	}
}

// The journal has 125 MiB, with one message in each page. All times are simulated.
func TestManyQueuesCatchUp(t *testing.T) {
	const messages, draining = 32_000, 100
	for name, c := range map[string]struct {
		queues, maxBytes int
		maxTime          time.Duration
	}{
		"half of the queues": {200, 126 << 20, 1500 * time.Millisecond}, // single reads take 5.3 s
		"few of the queues":  {3000, 6 << 20, 400 * time.Millisecond},   // blocks take 0.7 s
	} {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 1))
			backlogs := make([][]Ref, c.queues)
			for _, ref := range spaced(messages, pageBytes) {
				i := random.IntN(c.queues)
				backlogs[i] = append(backlogs[i], ref)
			}
			v := &volume{arrives: map[uint64]time.Time{}}
			r := New(v)
			defer r.Close()
			began := time.Now()
			var consumers sync.WaitGroup
			for _, refs := range backlogs[:draining] {
				consumers.Go(func() { drain(r.NewWindow(), refs) })
			}
			synctest.Wait()
			drain(r.NewWindow(), []Ref{{Pos: 1 << 40}})
			if took := time.Since(began); took > 5*time.Millisecond {
				t.Errorf("%s: a single message took %v", name, took)
			}
			consumers.Wait()
			r.Wait()
			if took := time.Since(began); took > c.maxTime || v.bytes > c.maxBytes || v.maxWait > 35*time.Millisecond {
				t.Errorf("%s: read %d bytes in %v, and a request waited for %v", name, v.bytes, took, v.maxWait)
			}
		})
	}
}
