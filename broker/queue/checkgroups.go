package queue

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// checkGrouped is ready.check for a queue with groups.
func (r *ready) checkGrouped(soonest int64) (n int, bytes, resident int64, err error) {
	var paged pagedCount
	var last uint64
	ranks := map[uint64][]uint64{}
	for e := range r.groups.list.after(0) {
		n++
		bytes += int64(e.Size)
		resident += e.cost()
		if e.Msg == nil {
			paged.n++
			paged.bytes += int64(e.Size)
		}
		if e.rank() < last || e.Priority != 0 || e.Expiry != 0 && (soonest == 0 || e.Expiry < soonest) {
			err = fmt.Errorf("entry %+v after rank %d, with the soonest expiry %d", *e, last, soonest)
		}
		last = e.rank()
		ranks[e.Group] = append(ranks[e.Group], last)
	}
	if paged != *cmp.Or(r.paged, new(pagedCount)) {
		err = fmt.Errorf("%+v is paged out, counted %+v", paged, r.paged)
	}
	return n, bytes, resident, cmp.Or(err, r.groups.list.check(), r.groups.check(ranks))
}

func (l *rankList) check() error {
	var memory int64
	var previous uint64
	for _, s := range l.segments {
		memory += s.memory()
		if s.live == 0 || s.loaded&^s.live != 0 || s.packed != nil && s.loaded != 0 {
			return fmt.Errorf("a segment has the bits %x and %x", s.live, s.loaded)
		}
		entries := l.view(s)
		for i := range setBits(s.live) {
			e := &entries[i]
			outside := e.rank() < previous || e.rank() > s.lastRank || e.Seq < s.minSeq || e.Seq > s.maxSeq
			if outside || earliest(s.soonest, e.Expiry) != s.soonest || e.Msg != nil && s.loaded>>i&1 == 0 {
				return fmt.Errorf("entry %+v does not fit its segment", *e)
			}
		}
		previous = s.lastRank
	}
	if memory != l.memory {
		return fmt.Errorf("segments of %d bytes, counted %d", memory, l.memory)
	}
	return nil
}

// check compares the groups with the ranks of their ready messages.
func (gs *groups) check(ranks map[uint64][]uint64) error {
	var count int
	var memory int64
	for g := range gs.all {
		count++
		memory += g.later.memory()
		want := ranks[g.key]
		delete(ranks, g.key)
		var later []uint64
		rest := *cmp.Or(g.later, new(rankQueue))
		for rank, ok := rest.next(); ok; rank, ok = rest.next() {
			later = append(later, rank)
		}
		missing := func(rank uint64) bool {
			_, found := slices.BinarySearch(later, rank)
			return !found
		}
		switch {
		case gs.byKey[g.key] != g || g.ready != len(want) || g.ready == 0 && g.held == 0 && g.retries == 0:
			return fmt.Errorf("group %+v has %d messages", *g, len(want))
		case g.isBlocked != (g.ready == 0 || !gs.hasSlots(g, 1)):
			return fmt.Errorf("group %+v is in the wrong ring", *g)
		case len(later) != max(g.ready-1, 0)+int(g.stale) || g.ready > 0 && (g.first != want[0] || slices.ContainsFunc(want[1:], missing)):
			return fmt.Errorf("group %+v has the later ranks %v, want %v", *g, later, want)
		}
	}
	for _, g := range gs.spare {
		memory += g.later.memory()
	}
	if waiting := len(slices.Collect(gs.waiting())); waiting != gs.nWaiting {
		return fmt.Errorf("%d groups wait for a slot, counted %d", waiting, gs.nWaiting)
	}
	if count != len(gs.byKey) || len(ranks) > 0 || memory != gs.ranks {
		return fmt.Errorf("%d of %d groups are in rings, %d are missing, and ranks take %d bytes, counted %d", count, len(gs.byKey), len(ranks), memory, gs.ranks)
	}
	return nil
}

// checkSlots compares the slots of all groups with the unacked and the retrying messages.
func (q *Queue) checkSlots() error {
	if q.ready.groups == nil {
		return nil
	}
	var held, retries int
	for g := range q.ready.groups.all {
		held += int(int32(g.held))
		retries += int(int32(g.retries))
	}
	if waiting, _ := q.Retries(); retries != waiting || held < q.unacked {
		return errors.New("the slots of the groups differ from the unacked and the retrying messages")
	}
	return nil
}
