package assignor

import (
	"cmp"
	"slices"
	"sort"
)

// Uniform keeps partitions with their members, and moves one only to a member that has at least two
// fewer. With equal subscriptions, the members' shares therefore differ by at most one.
func Uniform(counts []int, members []*Member) {
	taken := keepValid(counts, members)
	order := byLoad(slices.Clone(members))
	slices.SortStableFunc(order, func(a, b *Member) int { return cmp.Compare(a.load(), b.load()) })

	// A topic with few subscribers has little choice, so it goes first.
	lists := subscribers(len(counts), members)
	var topics []int32
	for topic, list := range lists {
		if len(list) > 0 {
			topics = append(topics, int32(topic))
		}
	}
	slices.SortStableFunc(topics, func(a, b int32) int { return cmp.Compare(len(lists[a]), len(lists[b])) })
	for _, topic := range topics {
		for index, isTaken := range taken[topic] {
			if !isTaken {
				least := slices.IndexFunc(order, func(m *Member) bool { return m.subscribes(topic) })
				order.give(least, Partition{topic, int32(index)})
			}
		}
	}
	// Each move lowers the sum of the squared loads, so this ends.
	for order.balance() {
	}
}

func (m *Member) load() int { return len(m.Partitions) }

func (m *Member) subscribes(topic int32) bool {
	_, found := slices.BinarySearch(m.Topics, topic)
	return found
}

// keepValid drops the partitions that a member can no longer have, and marks the others.
func keepValid(counts []int, members []*Member) (taken [][]bool) {
	for _, count := range counts {
		taken = append(taken, make([]bool, count))
	}
	for _, m := range members {
		m.Partitions = slices.DeleteFunc(m.Partitions, func(p Partition) bool {
			return !m.subscribes(p.Topic) || int(p.Index) >= counts[p.Topic]
		})
		// A member gives up its last partitions first. This order spreads each topic over the members.
		slices.SortFunc(m.Partitions, func(a, b Partition) int {
			return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Topic, b.Topic))
		})
		for _, p := range m.Partitions {
			taken[p.Topic][p.Index] = true
		}
	}
	return taken
}

// byLoad has the member with the fewest partitions first.
type byLoad []*Member

// firstWith returns the position of the first member that has at least this load.
func (order byLoad) firstWith(load int) int {
	return sort.Search(len(order), func(i int) bool { return order[i].load() >= load })
}

// give adds a partition to the member at a position. Like take, it reorders only members of that load.
func (order byLoad) give(position int, p Partition) {
	m := order[position]
	last := order.firstWith(m.load()+1) - 1
	order[position], order[last] = order[last], m
	m.Partitions = append(m.Partitions, p)
}

func (order byLoad) take(position, i int) Partition {
	m := order[position]
	first, p := order.firstWith(m.load()), m.Partitions[i]
	order[position], order[first] = order[first], m
	m.Partitions = slices.Delete(m.Partitions, i, i+1)
	return p
}

// balance unloads the fullest members first, and reports whether it has moved a partition.
func (order byLoad) balance() (moved bool) {
	for donor := len(order) - 1; donor > 0; donor-- {
		for order.unload(donor) { // a move brings the next fullest member to this position
			moved = true
		}
	}
	return moved
}

// unload moves one partition from the member at a position to the emptiest member that can take one.
func (order byLoad) unload(donor int) bool {
	for receiver := 0; order[receiver].load() < order[donor].load()-1; receiver++ {
		if !slices.ContainsFunc(order[donor].Topics, order[receiver].subscribes) {
			continue
		}
		for i, p := range slices.Backward(order[donor].Partitions) {
			if order[receiver].subscribes(p.Topic) {
				order.give(receiver, order.take(donor, i))
				return true
			}
		}
	}
	return false
}
