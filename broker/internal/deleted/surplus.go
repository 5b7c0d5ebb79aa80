package deleted

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// surplusShare is the fraction of a bound that is evicted together, with one record and one sort.
const surplusShare = 16

// Surplus returns the objects to forget because of their number. As with the other bounds, half of
// each bound is divided evenly among its owners, and only an owner above its share loses objects.
func (s *Set) Surplus() []catalog.Deletion {
	return append(s.surplus(true, s.empty, MaxEmpty), s.surplus(false, len(s.objects)-s.empty, MaxFilled)...)
}

func (s *Set) surplus(empty bool, count, limit int) (surplus []catalog.Deletion) {
	if count <= limit {
		return nil
	}
	class := make([]*object, 0, count)
	held := map[string]int{}
	for _, o := range s.objects {
		if o.Empty == empty {
			class = append(class, o)
			held[o.owner()]++
		}
	}
	slices.SortFunc(class, func(a, b *object) int { return cmp.Or(cmp.Compare(a.worth(), b.worth()), cmp.Compare(a.ID, b.ID)) })
	share, excess := limit/(2*len(held)), count-limit+limit/surplusShare
	for _, o := range class {
		if len(surplus) < excess && held[o.owner()] > share {
			held[o.owner()]--
			surplus = append(surplus, catalog.Deletion{ID: o.ID})
		}
	}
	return surplus
}

func (o *object) owner() string { return trash.Owner(o.VHost, o.Sealed()) }

// worth orders the objects by how likely an operator wants them back. RPC clients delete small,
// short-lived reply queues all day.
func (o *object) worth() (worth int) {
	for _, valued := range [...]bool{o.Kind == inventory.VHost, !o.Automatic, !o.Small, !o.Brief} {
		worth *= 2
		if valued {
			worth++
		}
	}
	return worth
}
