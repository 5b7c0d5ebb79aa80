package topics

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

type snapshot struct {
	streams []string
	stale   atomic.Bool
}

// vhost implements Queues.
type vhost struct {
	*Table[snapshot]
	ids    map[string]uint64
	used   map[string]bool
	lastID uint64
	bytes  atomic.Int64
}

func newVHost() *vhost {
	v := &vhost{ids: map[string]uint64{}, used: map[string]bool{}}
	v.Table = New("/", v, &v.bytes)
	return v
}

func (v *vhost) Exists(name string) bool         { return v.ids[name] != 0 }
func (v *vhost) StreamID(name string) uint64     { return v.ids[name] }
func (v *vhost) HasHadMessages(name string) bool { return v.used[name] }

func (v *vhost) Snapshot(d *Def) (*snapshot, *atomic.Bool) {
	s := new(snapshot)
	for _, p := range d.Partitions {
		s.streams = append(s.streams, p.Stream)
	}
	return s, &s.stale
}

func (v *vhost) declare(name string) {
	if !v.Exists(name) {
		v.lastID++
		v.ids[name] = v.lastID
		v.StreamAdded(name)
	}
}

func (v *vhost) drop(name string) {
	delete(v.ids, name)
	delete(v.used, name)
	v.StreamRemoved(name)
}

func (v *vhost) bind(topic, stream string, order int64) {
	v.declare(stream)
	for _, a := range v.Plan(&Def{Name: topic, SuperStream: true, Partitions: []Partition{{stream, order}}}) {
		v.Extend(a)
	}
}

func (v *vhost) snapshots() map[string]*snapshot {
	all := map[string]*snapshot{}
	for _, name := range v.Names() {
		all[name] = v.Table.Snapshot(name, new(sync.RWMutex))
	}
	return all
}

func (v *vhost) changeAtRandom(rng *rand.Rand) {
	name := func() string { return fmt.Sprint("s", rng.IntN(8)) }
	switch stream := name(); rng.IntN(6) {
	case 0:
		v.declare(stream)
		v.used[stream] = true
	case 1:
		v.drop(stream)
	case 2:
		if old := v.Topic(stream); old != nil {
			added := v.OtherName(stream, len(old.Partitions))
			v.declare(added)
			v.Extend(v.Grow(old, []string{added}, old.SuperStream))
		}
	default:
		v.bind(name(), stream, rng.Int64N(8)-1)
	}
}

func TestPartitionWithMessagesKeepsItsIndex(t *testing.T) {
	rng := seeded.Rand(t)
	for range 300 {
		v := newVHost()
		for range 40 {
			before := v.snapshots()
			v.changeAtRandom(rng)
			after := v.snapshots()
			for topic := range after {
				if got := v.NameOf(UUID(topic, v.Topic(topic).ID)); got != topic || len(v.catalog.byUUID) != len(after) {
					t.Fatalf("the UUID of %s belongs to %q, and %d topics have %d UUIDs", topic, got, len(after), len(v.catalog.byUUID))
				}
			}
			for topic, old := range before {
				if after[topic] != old && !old.stale.Load() {
					t.Fatalf("the replaced snapshot of %s is not stale", topic)
				}
				for i, stream := range old.streams {
					if v.used[stream] && (after[topic] == nil || slices.Index(after[topic].streams, stream) != i) {
						t.Fatalf("%s was partition %d of %s, which is now %+v", stream, i, topic, v.Topic(topic))
					}
				}
			}
		}
		for _, name := range slices.Sorted(maps.Keys(v.ids)) {
			v.drop(name)
		}
		if len(v.Names()) > 0 || v.bytes.Load() != 0 {
			t.Fatalf("without streams, the table has %v and %d bytes", v.Names(), v.bytes.Load())
		}
	}
}

func TestNamesOfPartitions(t *testing.T) {
	v := newVHost()
	v.bind("logs", "logs~0", 0)
	v.bind("logs", "logs-eu-0", 1)
	v.bind("logs-eu", "logs-eu-0", 0)
	v.drop("logs~0") // its place keeps the name
	got := fmt.Sprint([]any{v.OtherName("logs", 0), v.OtherName("amq.x", 1), v.IsForeign("logs-eu-0", "logs"), v.IsForeign("logs-eu-0", "logs-eu")})
	if want := "[logs~~0 ~amq.x~1 true false]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
