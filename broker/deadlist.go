package broker

import "sync"

// deadLists recycles long turn.dead lists. A wide fanout into full queues fills one in every turn,
// and regrowing it would keep the garbage collector running.
var deadLists sync.Pool // of *[]deadItem

// longDeadList is the length from which a list is worth recycling.
const longDeadList = 256

func (t *turn) addDead(d deadItem) {
	if len(t.dead) == longDeadList {
		if list, ok := deadLists.Get().(*[]deadItem); ok {
			t.dead = append(*list, t.dead...)
		}
	}
	t.dead = append(t.dead, d)
}

// recycleDeadList takes a list whose items have all been popped, which zeroes them.
func recycleDeadList(list []deadItem) {
	if len(list) > longDeadList && cap(list) <= 4*turnBudget {
		deadLists.Put(new(list[:0]))
	}
}
