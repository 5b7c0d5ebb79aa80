package deleted

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/route"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// sample returns the object "t" with the kept queues 2*id and 2*id+1.
func sample(id uint64, kind inventory.Kind) catalog.Deleted {
	defs := &catalog.Declarations{
		VHost:     "/",
		Queues:    []catalog.QueueDef{{Name: "t-0", ID: 2 * id}, {Name: "s", ID: 2*id + 1}},
		Exchanges: []catalog.Exchange{{Name: "t", Type: "direct"}},
		Topics:    []topics.Def{{Name: "t", ID: 2 * id, Partitions: []topics.Partition{{Stream: "t-0"}, {Stream: "s"}}}},
		Bindings:  []route.Binding{{Source: "t", Dest: "t-0"}, {Source: "t", Dest: "copy"}, {Source: "in", Dest: "s"}},
	}
	if kind == inventory.VHost {
		defs.Meta = new(catalog.VHostMeta)
	}
	return catalog.Deleted{Deletion: catalog.Deletion{ID: id, Kind: kind, Name: "t", Kept: []uint64{2 * id, 2*id + 1}}, VHost: "/", Defs: defs}
}

func TestSetStaysConsistent(t *testing.T) {
	seeded.Each(t, 20, 500, func(t *testing.T, seed uint64) {
		rng, s := rand.New(rand.NewPCG(seed, 0)), NewSet(new(trash.Account))
		for id := uint64(1); id < 60; id++ {
			other := id - rng.Uint64N(min(id, 6))
			switch rng.IntN(8) {
			case 0:
				s.Seal("/", id)
				s.Add(sample(id, inventory.VHost))
			case 1:
				s.Restore(other)
			case 2:
				s.Release(2*other + rng.Uint64N(2))
			case 3:
				s.Forget(other)
			case 4:
				s.ForgetVHost("/")
			default:
				s.Add(sample(id, inventory.Topic))
			}
			s.Measure(2*other, trash.Usage{Messages: 1, Bytes: rng.Int64N(100)})

			var sum trash.Account
			for _, c := range s.Candidates(0, nil) {
				sum.Add(c.Usage)
			}
			kept := 0
			for _, d := range s.Snapshot() {
				kept += len(d.Kept)
				if outer, exists := s.Get(d.Within); d.Within != 0 && (!exists || outer.Restored) || d.Restored && len(d.Kept) == 0 {
					t.Fatalf("%+v should have been unsealed or removed", d)
				}
			}
			all := func(*Object) bool { return true }
			if len(s.Named("t", all)) != len(s.objects) {
				t.Fatalf("the index has %d of %d objects", len(s.Named("t", all)), len(s.objects))
			}
			for _, v := range s.List(func(o *Object) bool { return o.Kind == inventory.VHost }) {
				inner := s.List(func(o *Object) bool { return o.Within == v.ID })
				if len(s.Covered(v.ID)) != 1+len(inner) {
					t.Fatalf("vhost %d covers %d objects, but %d are within it", v.ID, len(s.Covered(v.ID)), len(inner))
				}
			}
			if sum.Usage() != s.account.Usage() || kept != len(s.owners) {
				t.Fatalf("the objects have %+v and %d queues, but the set has %+v and %d", sum.Usage(), kept, s.account.Usage(), len(s.owners))
			}
		}
	})
}

func TestSurplusSparesWhatMatters(t *testing.T) {
	for empty, limit := range map[bool]uint64{true: MaxEmpty, false: MaxFilled} {
		s := NewSet(new(trash.Account))
		for id := uint64(1); id <= limit+2; id++ {
			if surplus := s.Surplus(); surplus != nil {
				t.Fatalf("a surplus of %d before object %d", len(surplus), id)
			}
			d := sample(id, inventory.Queue)
			d.Empty = empty == (id != 1)
			d.Automatic = id == 1 || id == limit
			s.Add(d)
		}
		if surplus := s.Surplus(); surplus[0].ID != limit || surplus[1].ID != 2 {
			t.Errorf("the surplus starts with %+v, want the automatic deletion and the oldest of its class", surplus[:2])
		}
	}
}

func TestVHostLosesItsLargestStreamFirst(t *testing.T) {
	s := NewSet(new(trash.Account))
	s.Add(sample(1, inventory.VHost))
	s.Measure(2, trash.Usage{Bytes: 10})
	s.Measure(3, trash.Usage{Bytes: 90})
	var evicted [][]uint64
	candidates := s.Candidates(1000, func(_ trash.Cause, list ...catalog.Deletion) { evicted = append(evicted, list[0].Kept) })
	s.account.Enforce(candidates, trash.Limits{Entries: 9, Bytes: 50, Memory: 1 << 20, Room: 1 << 20}, 0)
	if fmt.Sprint(evicted) != "[[3]]" {
		t.Fatalf("evicted the queues %v", evicted)
	}
}

type vhost struct {
	queues    []string
	exchanges map[string]string // the types
	topicID   uint64            // of "t"
}

func (v vhost) Exists(queue string) bool      { return slices.Contains(v.queues, queue) }
func (v vhost) Accepts(b *route.Binding) bool { return v.exchanges[b.Source] != "strict" }

func (v vhost) Exchange(name string) *catalog.Exchange {
	if v.exchanges[name] == "" {
		return nil
	}
	return &catalog.Exchange{Type: v.exchanges[name]}
}

func (v vhost) Topic(name string) *topics.Def {
	if name != "t" || v.topicID == 0 {
		return nil
	}
	return &topics.Def{ID: v.topicID}
}

func TestPlan(t *testing.T) {
	complete := vhost{queues: []string{"copy"}, exchanges: map[string]string{"in": "topic"}}
	for _, c := range []struct {
		vhost
		name, want string
	}{
		{complete, "t", "exchange t; topic t[{t-0 0} {s 0}]; t>t-0; t>copy; in>s; "},
		{complete, "u", "exchange u; topic u[{u-0 0} {u~~s 0}]; u>u-0; "},
		{vhost{exchanges: map[string]string{"t": "direct", "in": "strict"}, topicID: 2}, "t", "t>t-0; "},
		{vhost{topicID: 9}, "t", "a topic named 't'"},
		{vhost{queues: []string{"u-0"}}, "u", "a queue or stream named 'u-0'"},
		{vhost{exchanges: map[string]string{"t": "fanout"}}, "t", "an exchange named 't' of another type"},
	} {
		p := (&Object{sample(1, inventory.Topic)}).Plan(c.vhost, c.name)
		got := p.Taken
		for _, x := range p.Exchanges {
			got += "exchange " + x.Name + "; "
		}
		for _, d := range p.Topics {
			got += fmt.Sprint("topic ", d.Name, d.Partitions, "; ")
		}
		for _, b := range p.Bindings {
			got += b.Source + ">" + b.Dest + "; "
		}
		if got != c.want {
			t.Errorf("the plan for %s in %+v is %q, want %q", c.name, c.vhost, got, c.want)
		}
	}
}

// Whatever a start accepts from definitions.json must be accepted again after a save.
func FuzzStoredObject(f *testing.F) {
	f.Add(must.Get(json.Marshal(sample(1, inventory.Topic)))(f))
	f.Add(must.Get(json.Marshal(sample(1, inventory.VHost)))(f))
	f.Add([]byte(`{"kept":[1],"definitions":{"steps":[{"op":"policy.put"}]}}`))
	load := func(stored []byte) (*Set, error) {
		var d catalog.Deleted
		s := NewSet(new(trash.Account))
		err := json.Unmarshal(stored, &d)
		if err == nil {
			_, err = s.Validate(&d)
		}
		if err == nil {
			s.Add(d)
		}
		return s, err
	}
	f.Fuzz(func(t *testing.T, stored []byte) {
		if s, err := load(stored); err == nil {
			must.Get(load(must.Get(json.Marshal(s.Snapshot()[0]))(t)))(t)
		}
	})
}

func TestSurplusKeepsTheShareOfEachVHost(t *testing.T) {
	for empty, limit := range map[bool]uint64{true: MaxEmpty, false: MaxFilled} {
		for name, churn := range map[string]func(*catalog.Deleted){
			"another vhost":       func(d *catalog.Deleted) { d.VHost = "ci" },
			"deleted vhosts":      func(d *catalog.Deleted) { d.VHost, d.Within = fmt.Sprint("ci", d.ID), 1<<40 },
			"small queues":        func(d *catalog.Deleted) { d.Small = true },
			"short-lived queues":  func(d *catalog.Deleted) { d.Brief = true },
			"automatic deletions": func(d *catalog.Deleted) { d.Automatic = true },
		} {
			s := NewSet(new(trash.Account))
			for id := uint64(1); id <= limit+1; id++ {
				d := sample(id, inventory.Queue)
				d.Empty = empty
				if id > 1 {
					churn(&d)
				}
				s.Add(d)
			}
			surplus := s.Surplus()
			if len(surplus) == 0 || slices.ContainsFunc(surplus, func(d catalog.Deletion) bool { return d.ID == 1 }) {
				t.Errorf("%s: the surplus of %d objects is empty, or has the oldest one", name, len(surplus))
			}
		}
	}
}
