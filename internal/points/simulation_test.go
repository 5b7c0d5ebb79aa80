package points

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// crash is what a power failure or a failover has left.
type crash struct {
	at    string
	disk  func() vfs.FS
	store *buckettest.Memory
	late  func(*buckettest.Memory) error // the request that was in flight; may be nil
}

type simulation struct {
	t        *testing.T
	rng      *rand.Rand
	required map[ID]int  // the last transaction that was confirmed before a point began
	restored map[ID]bool // keys are never reused, so Verify is enough for a second check

	offloading atomic.Bool // a round is running
}

func TestPowerFailureAtEveryRequest(t *testing.T) { simulate(t, newStandaloneDisk) }
func TestFailoverAtEveryRequest(t *testing.T)     { simulate(t, newClusterDisk) }

func simulate(t *testing.T, newDisk diskMaker) {
	seeded.Each(t, 1, 1, func(t *testing.T, seed uint64) {
		sim := &simulation{t: t, rng: rand.New(rand.NewPCG(seed, 0)), required: map[ID]int{}, restored: map[ID]bool{}}
		crashes := sim.record(newDisk)
		for _, kind := range []string{"put data/", "put points/", "delete data/", "delete points/", "get points/", backup.OwnerFile, offloadStep} {
			want(t, "a crash at "+kind, slices.ContainsFunc(crashes, func(c crash) bool { return strings.HasPrefix(c.at, kind) }), true)
		}
		for _, c := range crashes {
			sim.recover(c)
		}
		t.Logf("%d crashes, %d points restored", len(crashes), len(sim.restored))
	})
}

// record runs a broker, and keeps a crash for each request and for the steps of a diskMaker.
func (sim *simulation) record(newDisk diskMaker) (crashes []crash) {
	var image func(seed uint64) func() vfs.FS
	store := &link{t: sim.t, store: new(buckettest.Memory)}
	seed := sim.rng.Uint64()
	var mu sync.Mutex
	note := func(c crash) {
		mu.Lock()
		defer mu.Unlock()
		c.store = new(buckettest.Memory)
		for key, content := range store.store.Objects() {
			c.store.Set(key, content)
		}
		c.disk = image(seed + uint64(len(crashes)))
		crashes = append(crashes, c)
	}
	store.intercept(func(c call) error {
		at := crash{at: c.op + " " + c.key}
		if c.op == "put" || c.op == "delete" {
			at.late = c.apply
		}
		note(at)
		return c.apply(store.store)
	})
	disk, image := newDisk(sim.t, func(step string) {
		if step != offloadStep || sim.offloading.Load() {
			note(crash{at: step})
		}
	})
	b := openWithBucket(sim.t, disk, store.store)
	defer b.close()
	for range 2 {
		s := sim.open(b, store)
		sim.writePoint(b, s)
		sim.offload(b, s)
		for range 2 {
			sim.writePoint(b, s)
			sim.passAnHour(s)
		}
	}
	return crashes
}

func (sim *simulation) open(b *simBroker, store *link) *session {
	s := must.Get(openSession(sim.t.Context(), b.options(store), false))(sim.t)
	want(sim.t, "the broker is a guest", s.guest, false)
	return s
}

// writePoint runs beside transactions, which reuse, compact and delete segments.
func (sim *simulation) writePoint(b *simBroker, s *session) {
	pin := sim.rng.IntN(2) == 0
	b.work(sim.rng, 1+sim.rng.IntN(3))
	confirmed := b.last
	var traffic sync.WaitGroup
	traffic.Go(func() { b.work(sim.rng, 3) })
	defer traffic.Wait()
	err := s.writePoint(sim.t.Context(), pin)
	if !pin && errors.Is(err, backup.ErrGone) {
		err = s.writePoint(sim.t.Context(), true)
	}
	must.Succeed(sim.t, err)
	want(sim.t, "damaged files", fmt.Sprint(s.uploaded.damagedFiles()), "[]")
	sim.required[s.last] = confirmed
}

// offload closes a segment, and runs a round beside transactions.
func (sim *simulation) offload(b *simBroker, s *session) {
	t, streams := sim.t, b.b.StoredFiles().Streams()
	b.transact(30_000)
	b.transact(0)
	streams.FlushAll()
	b.transact(0)
	streams.Sweep()
	due := must.Get(streams.Due(0))(t)
	must.Succeed(t, s.writePoint(t.Context(), true, due.Names...))
	var traffic sync.WaitGroup
	traffic.Go(func() { b.transact(100) })
	defer traffic.Wait()
	sim.offloading.Store(true)
	defer sim.offloading.Store(false)
	must.Succeed(t, s.offload(t.Context(), due.Names))
	want(t, "segments are offloaded", s.Tier.Status().Segments > 0, true)
}

func (sim *simulation) passAnHour(s *session) {
	s.origin.Add(cleanupInterval.Milliseconds() + 1000)
	must.Succeed(sim.t, s.cleanup(sim.t.Context()))
}

func (sim *simulation) recover(c crash) {
	t := sim.t
	defer func() {
		if t.Failed() {
			t.Log("after a crash at", c.at)
		}
	}()
	arrival := sim.rng.IntN(3)
	arrive := func(step int) {
		if c.late != nil && step == arrival {
			must.Succeed(t, c.late(c.store))
		}
	}
	arrive(0)
	b := openWithBucket(t, c.disk(), c.store)
	defer b.close()
	b.wantAtomic()
	s := sim.open(b, &link{t: t, store: c.store})
	if c.at == offloadStep {
		sim.offload(b, s)
	}
	sim.writePoint(b, s)
	arrive(1)
	sim.restoreAll(c.store)

	for range 3 {
		sim.passAnHour(s)
		must.Succeed(t, s.writePoint(t.Context(), true))
	}
	want(t, "other writer", s.rival, "")
	want(t, "damaged offloaded segments", len(wantIntact(t, c.store).Offloaded), 0)
	// The objects of the earlier writers were packs, merges of removed files, or orphans.
	h := must.Get(List(t.Context(), c.store))(t)
	needed := map[string]bool{}
	must.Get(h.walk(t.Context(), nil, func(p part) error {
		needed[p.Object] = true
		return nil
	}))(t)
	for p := range must.Get(h.offloadedParts(t.Context(), nil))(t).needed {
		needed[p.Object] = true
	}
	sim.passAnHour(s)
	b.wantAtomic()
	for key := range c.store.Objects() {
		want(t, key+" is needed or recent", needed[key] || strings.Contains(key, s.writer), true)
	}
}

func (sim *simulation) restoreAll(store *buckettest.Memory) {
	t := sim.t
	wantIntact(t, store)
	h := must.Get(List(t.Context(), store))(t)
	for _, id := range h.Points {
		if sim.restored[id] {
			continue
		}
		sim.restored[id] = true
		b := openWithBucket(t, download(t, h, must.Get(h.load(t.Context(), id))(t)), store)
		b.wantAtomic()
		b.close()
		if b.last < sim.required[id] {
			t.Fatalf("%s ends with transaction %d, but %d was confirmed", id.key(), b.last, sim.required[id])
		}
	}
}
