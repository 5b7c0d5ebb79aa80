package queue

import "slices"

// withdrawDelayed is Withdraw for the places of delayed messages.
func (q *Queue) withdrawDelayed(places []Place, out *[]Entry) {
	var wanted []Entry
	for _, p := range places {
		if p.Delayed {
			wanted = append(wanted, Entry{Due: int64(p.Key), Seq: p.Seq})
		}
	}
	if len(wanted) == 0 {
		return
	}
	slices.SortFunc(wanted, compareDue)
	before := len(*out)
	for d := range q.delays.parts {
		d.withdraw(wanted, out)
	}
	for i := range (*out)[before:] {
		q.countRetry(&(*out)[before+i], -1)
	}
}

// ReturnDelayed is Return for a message that was delayed or waited for a retry.
func (q *Queue) ReturnDelayed(e Entry) {
	if q.closed {
		panic("BUG: queue: return to a closed queue")
	}
	q.delay().partOf(&e).push(&e)
	q.countRetry(&e, 1)
	q.checkNow()
}

// withdraw moves the entries with the due times and the Seq of wanted, which is sorted, to out.
func (d *delays) withdraw(wanted []Entry, out *[]Entry) {
	take := func(e Entry) bool {
		_, found := slices.BinarySearchFunc(wanted, e, compareDue)
		if found {
			*out = append(*out, e)
			d.count(&e, -1)
		}
		return found
	}
	var fresh fifo
	for ; !d.fresh.empty(); d.fresh.pop() {
		if e := d.fresh.front(); !take(*e) {
			fresh.push(e)
		}
	}
	d.fresh = fresh
	for _, h := range [...]*dueHeap{&d.warm, &d.cold, &d.loose} {
		all := *h
		kept := slices.DeleteFunc(all, take)
		if len(kept) == len(all) {
			continue
		}
		*h = kept[:0]
		for _, e := range kept { // a push never writes ahead of the entry that is read
			h.push(&e)
		}
	}
	d.packFront()
	var entries []Entry
	for rest := wanted; len(rest) > 0 && len(d.blocks) > 0; {
		at := d.place(&rest[0])
		for len(rest) > 0 && (at+1 == len(d.blocks) || d.blocks[at+1].after(&rest[0])) {
			rest = rest[1:]
		}
		entries = slices.DeleteFunc(d.blocks[at].unpack(entries[:0]), take)
		if len(entries) == 0 {
			d.blocks = slices.Delete(d.blocks, at, at+1)
		} else {
			d.blocks[at] = packDue(entries)
		}
	}
}
