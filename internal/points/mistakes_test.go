package points

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// site is the brokers and buckets of an operator who runs commands in any order.
type site struct {
	t        *testing.T
	rng      *rand.Rand
	buckets  []*buckettest.Memory // the index is the URL
	hosts    []*host
	segments int

	steps, violations []string
}

// host has a data directory.
type host struct {
	*node
	broker  *indexedNode       // nil while it is stopped
	home    *buckettest.Memory // the last bucket that it has accepted
	excused []string           // segments that were lost while it was stopped, or by its own forced command
}

const maxHosts = 4

var siteSteps = []struct {
	name   string
	weight int
	run    func(*site, *host)
}{
	{"offload", 5, (*site).offload},
	{"delete a segment", 4, (*site).deleteSegment},
	{"stop", 3, (*site).stop},
	{"start", 5, (*site).restart},
	{"clone", 3, func(s *site, h *host) { s.add(h.clone(), h.home) }},
	{"empty broker", 1, (*site).addEmpty},
	{"restore", 2, (*site).restore},
	{"take over", 2, (*site).takeOver},
	{"move the bucket", 1, (*site).moveBucket},
	{"start with any URL", 2, func(s *site, h *host) { s.startOn(h, s.rng.IntN(len(s.buckets))) }},
	{"pass keep", 2, (*site).passKeep},
}

func TestOperatorMistakes(t *testing.T) {
	seeded.Each(t, 2, 8, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{t: t, rng: rand.New(rand.NewPCG(seed, 0)), buckets: []*buckettest.Memory{{}}}
			s.hosts = []*host{{node: newNode(t, s.buckets[0]), home: s.buckets[0]}}
			s.startOn(s.hosts[0], 0)
			s.hosts[0].broker.addCold("7-9999.seg", "the highest name is not the newest segment")
			for range 50 {
				s.step()
			}
		})
	})
}

func (s *site) step() {
	var choices []int
	for i, step := range siteSteps {
		choices = append(choices, slices.Repeat([]int{i}, step.weight)...)
	}
	step, i := siteSteps[choices[s.rng.IntN(len(choices))]], s.rng.IntN(len(s.hosts))
	s.steps = append(s.steps, fmt.Sprint(step.name, " ", i))
	step.run(s, s.hosts[i])
	elapse(3 * pollInterval)
	for _, h := range s.hosts {
		s.check(h)
	}
}

func (s *site) require(holds bool, violation string) {
	s.t.Helper()
	if !holds && !slices.Contains(s.violations, violation) {
		s.violations = append(s.violations, violation)
		s.t.Errorf("%s, after %q", violation, s.steps)
	}
}

func (h *host) is(states ...State) bool {
	return h.broker != nil && slices.Contains(states, h.status().State)
}

// missingIn returns the offloaded segments that a bucket lacks.
func (h *host) missingIn(store *buckettest.Memory) (names []string) {
	objects := store.Objects()
	for f := range h.broker.tier.Index.Listing().Files() {
		if objects[f.Extents[0].Object] == nil {
			names = append(names, f.Name)
		}
	}
	return names
}

func (s *site) hasWriter(store *buckettest.Memory, except *host) bool {
	return slices.ContainsFunc(s.hosts, func(h *host) bool { return h != except && h.store == store && h.is(Owning, Conflict) })
}

func (s *site) check(h *host) {
	if !h.is(Owning, Conflict, Guest) {
		return
	}
	for _, name := range h.missingIn(h.store) {
		excused := slices.Contains(h.excused, name)
		s.require(excused || h.store == h.home, "a broker has accepted a bucket without its segments")
		s.require(excused, "a running broker has lost a segment")
	}
	if !h.is(Guest) {
		h.home = h.store
	}
	s.require(!h.is(Owning) || !s.hasWriter(h.store, h), "a writer reports no conflict beside another")
}

func (s *site) offload(h *host) {
	if h.broker != nil {
		s.segments++
		h.set(segmentPath(fmt.Sprintf("7-%04d.seg", s.segments)), fmt.Sprint("messages ", s.segments))
	}
}

func (s *site) deleteSegment(h *host) {
	if h.broker == nil {
		return
	}
	if files := slices.Collect(h.broker.tier.Index.Listing().Files()); len(files) > 0 {
		h.broker.expire(files[s.rng.IntN(len(files))].Name)
	}
}

// passKeep lets the owners delete what their retention has removed.
func (s *site) passKeep(*host) {
	for _, h := range s.hosts {
		if h.is(Owning) {
			s.deleteSegment(h)
		}
	}
	elapse(testKeep + 3*cleanupInterval)
}

func (s *site) stop(h *host) {
	if h.is(Owning, Conflict) && s.rng.IntN(2) == 0 {
		must.Succeed(s.t, h.writer.Finish(s.t.Context()))
	}
	if h.broker != nil {
		h.writer.Stop()
		h.broker = nil
	}
}

func (s *site) startOn(h *host, bucket int) {
	s.stop(h)
	h.store, h.url = s.buckets[bucket], fmt.Sprint("file:///", bucket)
	h.broker = h.startIndexed()
	h.excused = h.missingIn(h.home)
}

func (s *site) restart(h *host) {
	wrote := h.is(Owning, Conflict)
	s.startOn(h, slices.Index(s.buckets, h.home))
	s.require(!wrote || h.is(Owning, Conflict), "a restart has ended a backup")
}

func (s *site) moveBucket(h *host) {
	movable := h.is(Owning, Conflict) && len(h.missingIn(h.home)) == 0
	s.stop(h)
	s.buckets = append(s.buckets, copyOf(h.home))
	s.startOn(h, len(s.buckets)-1)
	s.require(!movable || h.is(Owning, Conflict), "a complete copy of a bucket is refused")
	s.offload(h)
}

func copyOf(store *buckettest.Memory) *buckettest.Memory {
	c := new(buckettest.Memory)
	for key, content := range store.Objects() {
		c.Set(key, content)
	}
	return c
}

// add starts half of the new directories. The others become old ones.
func (s *site) add(n *node, home *buckettest.Memory) {
	if len(s.hosts) == maxHosts {
		i := s.rng.IntN(maxHosts)
		s.stop(s.hosts[i])
		s.hosts = slices.Delete(s.hosts, i, i+1)
	}
	h := &host{node: n, home: home}
	s.hosts = append(s.hosts, h)
	if s.rng.IntN(2) == 0 {
		s.restart(h)
	}
}

func (s *site) addEmpty(h *host) { s.add(newNode(s.t, h.home), h.home) }

func (s *site) overrides() Overrides {
	return Overrides{Force: s.rng.IntN(4) == 0, DiscardOffloaded: s.rng.IntN(2) == 0}
}

// restore selects the last point of the host's last writer.
func (s *site) restore(h *host) {
	if h.writer == nil {
		return
	}
	o := RestoreOptions{TakeOver: s.rng.IntN(2) == 0}
	overrides := s.overrides()
	o.Overrides = overrides
	n, err := h.restored(time.Time{}, h.status().Writer, o)
	if err == nil {
		s.require(!o.TakeOver || overrides.Force || !s.hasWriter(h.store, nil), "a restore has taken over beside a running writer")
		s.add(n, h.store)
	}
}

func (s *site) takeOver(h *host) {
	if h.broker == nil {
		return
	}
	overrides := s.overrides()
	err := h.writer.TakeOver(s.t.Context(), overrides)
	s.require(err == nil || !overrides.Force || !overrides.DiscardOffloaded, "a forced take-over has failed")
	s.require(err != nil || overrides.Force || !s.hasWriter(h.store, h), "a broker has taken over beside a running writer")
	if err == nil && overrides.DiscardOffloaded {
		h.excused = h.missingIn(h.store)
	}
}
