package assignor

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

// owners fails unless each subscribed partition has exactly one owner, which subscribes to it.
func owners(t testing.TB, counts []int, members []*Member) map[Partition]*Member {
	all, want := map[Partition]*Member{}, 0
	for _, m := range members {
		for _, p := range m.Partitions {
			if all[p] != nil || !m.subscribes(p.Topic) || int(p.Index) >= counts[p.Topic] {
				t.Fatalf("%v has two owners, is not subscribed, or does not exist", p)
			}
			all[p] = m
		}
	}
	for topic, list := range subscribers(len(counts), members) {
		want += min(len(list), 1) * counts[topic]
	}
	if len(all) != want {
		t.Fatalf("%d of %d partitions are assigned", len(all), want)
	}
	return all
}

// subscriber takes each topic with a probability.
func subscriber(rng *rand.Rand, topics int, probability float64) *Member {
	m := new(Member)
	for topic := range int32(topics) {
		if rng.Float64() < probability {
			m.Topics = append(m.Topics, topic)
		}
	}
	return m
}

func TestAssignmentsAreCompleteBalancedAndStable(t *testing.T) {
	for name, assign := range ByName {
		rng, counts := seeded.Rand(t), make([]int, 5)
		var members []*Member
		for range 2000 {
			counts[rng.IntN(len(counts))] = rng.IntN(12)
			members = slices.DeleteFunc(members, func(*Member) bool { return rng.IntN(6) == 0 })
			members = append(members, subscriber(rng, len(counts), 0.5))
			assign(counts, members)
			first := owners(t, counts, members)
			for p, owner := range first {
				emptier := func(m *Member) bool { return m.subscribes(p.Topic) && m.load() < owner.load()-1 }
				if name == Default && slices.ContainsFunc(members, emptier) {
					t.Fatalf("%v could move to an emptier member", p)
				}
			}
			assign(counts, members)
			if !maps.Equal(first, owners(t, counts, members)) {
				t.Fatalf("%s changes its own assignment", name)
			}
		}
	}
}

func TestUniformMovesOnlyTheShareOfOneMember(t *testing.T) {
	rng, counts := seeded.Rand(t), []int{7, 30, 1, 12}
	var members []*Member
	var before map[Partition]*Member
	for range 500 {
		changed := subscriber(rng, len(counts), 1)
		if i := rng.IntN(20); i < len(members) {
			changed = members[i]
			members = slices.Delete(members, i, i+1)
		} else {
			members = append(members, changed)
		}
		Uniform(counts, members)
		after := owners(t, counts, members)
		for p, owner := range after {
			if owner != before[p] && owner != changed && before[p] != changed {
				t.Fatalf("%v has moved between two of the %d unchanged members", p, len(members))
			}
		}
		before = after
	}
}

func TestRangeSplitsTopicsAlike(t *testing.T) {
	a, b := &Member{Topics: []int32{0, 1}}, &Member{Topics: []int32{0, 1}}
	Range([]int{3, 3}, []*Member{a, b})
	if got, want := fmt.Sprint(a.Partitions, b.Partitions), "[{0 0} {0 1} {1 0} {1 1}] [{0 2} {1 2}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// One member of 1,000 is replaced in a group with 100,000 partitions.
func BenchmarkUniform(b *testing.B) {
	for _, probability := range []float64{1, 0.02} {
		b.Run(fmt.Sprint("subscribed=", probability), func(b *testing.B) {
			rng, counts, members := seeded.Rand(b), slices.Repeat([]int{1000}, 100), make([]*Member, 1000)
			for i := range members {
				members[i] = subscriber(rng, len(counts), probability)
			}
			Uniform(counts, members)
			for b.Loop() {
				members[rng.IntN(len(members))] = subscriber(rng, len(counts), probability)
				Uniform(counts, members)
			}
		})
	}
}
