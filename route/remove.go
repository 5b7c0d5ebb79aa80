package route

import "iter"

// Remains are the bindings of a removed queue or exchange. Lists omit them at once, but they use
// memory and count in Len and Sources until All has visited them. Until then a route can also
// name the removed queue. The zero value has no bindings.
type Remains[Q comparable] struct {
	node *node[Q]
	out  map[identity[Q]]*binding[Q]
}

// DetachExchange is RemoveExchange in constant time. The caller must run the result's All.
func (t *Table[Q]) DetachExchange(vhost, exchange string) Remains[Q] {
	sh := t.shard(vhost, exchange)
	id := name{vhost, exchange}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	ex := sh.exchanges[id]
	if ex == nil {
		return Remains[Q]{}
	}
	delete(sh.exchanges, id)
	out := ex.out
	ex.out, ex.index = nil, nil
	t.markRemoved(&ex.node)
	return Remains[Q]{&ex.node, out}
}

// DetachQueue is RemoveQueue in constant time. The caller must run the result's All.
func (t *Table[Q]) DetachQueue(vhost, queue string) Remains[Q] {
	sh := t.shard(vhost, queue)
	id := name{vhost, queue}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	n := sh.queues[id]
	if n == nil {
		return Remains[Q]{}
	}
	delete(sh.queues, id)
	t.markRemoved(n)
	return Remains[Q]{node: n}
}

// markRemoved requires the lock of n's shard.
func (t *Table[Q]) markRemoved(n *node[Q]) {
	n.removal.Store(t.removals.Add(1))
	n.changed()
}

// Len returns the number of bindings that All visits.
func (r Remains[Q]) Len() int {
	if r.node == nil {
		return 0
	}
	return len(r.out) + r.node.incoming
}

// All removes the bindings one at a time, with no lock held in between. It must run once, to its
// end. The second value is false for a binding that another call has already reported.
func (r Remains[Q]) All() iter.Seq2[Binding, bool] {
	return func(yield func(Binding, bool) bool) {
		if r.node == nil {
			return
		}
		for _, b := range r.out {
			b.count(-1)
			b.withdraw()
			if !yield(b.definition(), true) {
				return
			}
		}
		for b := r.node.in; b != nil; b = b.next {
			if !yield(b.definition(), b.leaveSource()) {
				return
			}
		}
		r.node.in = nil
	}
}

// leaveSource ends a binding whose destination is removed, and reports whether it was in effect.
func (b *binding[Q]) leaveSource() bool {
	src := b.src
	src.sh.mu.Lock()
	defer src.sh.mu.Unlock()
	inEffect := b.state == effective && !src.removed()
	if inEffect {
		src.detach(b)
	}
	b.state = gone
	return inEffect
}

// Collect runs All and returns the bindings that it removed.
func (r Remains[Q]) Collect() (removed []Binding) {
	for b, inEffect := range r.All() {
		if inEffect {
			removed = append(removed, b)
		}
	}
	return removed
}

// RemoveExchange removes an exchange and every binding it was source or destination of, which
// it returns. A missing exchange is fine.
func (t *Table[Q]) RemoveExchange(vhost, exchange string) (removed []Binding) {
	return t.DetachExchange(vhost, exchange).Collect()
}

// RemoveQueue removes a queue and every binding it was the destination of, which it returns.
// A missing queue is fine.
func (t *Table[Q]) RemoveQueue(vhost, queue string) []Binding {
	return t.DetachQueue(vhost, queue).Collect()
}
