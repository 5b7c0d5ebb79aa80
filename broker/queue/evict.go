package queue

import "slices"

// Evict calls visit for each queued entry whose message is in memory, until visit returns false.
// visit may page the entry out: it then takes over Msg, sets it to nil, and makes the entry
// Journaled at a committed Pos. Runs of entries that earlier calls paged out are not walked again.
func (q *Queue) Evict(visit func(*Entry) bool) {
	more := true
	for d := range q.delays.parts {
		more = more && d.evict(visit)
	}
	_ = more && q.retained.evict(visit) && q.ready.evict(visit)
	q.checkNow()
}

// offer calls visit if e has a message, and keeps a sum of costs up to date.
func offer(e *Entry, resident *int64, visit func(*Entry) bool) bool {
	cost := e.cost()
	more := e.Msg == nil || visit(e)
	*resident -= cost - e.cost()
	return more
}

func (r *ready) evict(visit func(*Entry) bool) bool {
	if r == nil {
		return true
	}
	counted := func(e *Entry) bool {
		more := visit(e)
		if e.Msg == nil {
			r.addPaged(1, int64(e.Size))
		}
		return more
	}
	if r.groups != nil {
		return r.groups.list.evict(0, func(e *Entry) bool { return offer(e, &r.resident, counted) })
	}
	for l := range r.each() {
		for f := range l.fifos() {
			if !f.evict(&r.resident, counted) {
				return false
			}
		}
		for i := range l.back {
			if !offer(&l.back[i], &r.resident, counted) {
				return false
			}
		}
	}
	return true
}

func (f *fifo) evict(resident *int64, visit func(*Entry) bool) bool {
	start := f.first
	if f.marks != nil && f.marks.evicted != nil {
		start = f.marks.evicted
	}
	for c := start; c != nil; c = c.next {
		paged := true
		if c.packed == nil {
			entries := f.look(c, nil)
			for i := range entries {
				e, before := &entries[i], *resident
				more := offer(e, resident, visit)
				if f.paging.passed(e) {
					f.paging.before -= before - *resident
				}
				if paged = paged && e.Msg == nil; !more {
					return false
				}
			}
		}
		if !paged || c == f.last {
			continue
		}
		if c != f.first && c != f.paging.chunk {
			f.pack(c)
		}
		if c == start {
			if f.marks == nil {
				f.marks = new(marks)
			}
			start, f.marks.evicted = c.next, c.next
		}
	}
	return true
}

// passed reports whether e lies before the cursor.
func (c *cursor) passed(e *Entry) bool {
	if c.at > 0 {
		return e.rank() <= c.chunk.entries[c.at-1].rank()
	}
	return c.chunk != nil && e.rank() < c.chunk.entries[0].rank()
}

func (d *delays) evict(visit func(*Entry) bool) bool {
	more := true
	var paged []Entry
	for _, h := range [...]*dueHeap{&d.loose, &d.warm} {
		// The end of a heap holds late messages, and removing it leaves a valid heap.
		i := len(*h)
		for ; i > 0 && more; i-- {
			more = offer(&(*h)[i-1], &d.resident, visit)
		}
		visited := slices.Clone((*h)[i:])
		clear((*h)[i:])
		*h = (*h)[:i]
		for _, e := range visited {
			if e.Msg == nil {
				paged = append(paged, e)
			} else {
				h.push(&e)
			}
		}
	}
	if len(paged) > 0 {
		d.merge(paged)
	}
	return more
}
