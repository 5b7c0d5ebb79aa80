package queue

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/message"
)

// This file has the operations of a queue with Config.Grouped. groups.go has its state.

// NoKey is the Entry.Group of the messages without a key. Their group has no limit on its slots.
const NoKey = 1

// Groups returns the number of groups with a ready message or a slot in use.
func (q *Queue) Groups() int {
	if q.ready.groups == nil {
		return 0
	}
	return len(q.ready.groups.byKey)
}

// countBlocked returns the number of groups whose ready messages wait for a slot, in constant time.
func (q *Queue) countBlocked() int {
	if q.ready.groups == nil {
		return 0
	}
	return q.ready.groups.nWaiting
}

// HasGroup reports whether Groups counts the group.
func (q *Queue) HasGroup(group uint64) bool {
	return q.ready.groups != nil && q.ready.groups.lookup(group) != nil
}

// HoldGroup takes a slot of an entry's group, even if none is free, until ReleaseGroup. The owner thus
// keeps the next message back while the entry can still return, after an error or a crash.
func (q *Queue) HoldGroup(group uint64) { q.ready.groups.countSlots(group, 1, 0) }

// ReleaseGroup follows each HoldGroup, also after Purge or Close. Call Dispatch afterwards.
func (q *Queue) ReleaseGroup(group uint64) {
	q.ready.groups.countSlots(group, -1, 0)
	q.checkNow()
}

// countRetry follows an entry that begins (1) or ends (-1) its wait for a retry. It keeps its slot meanwhile.
func (q *Queue) countRetry(e *Entry, by int) {
	if e.Group != 0 && e.Retried {
		q.ready.groups.countSlots(e.Group, 0, by)
	}
}

// BlockedGroup is a group whose ready messages wait for a slot.
type BlockedGroup struct {
	Head       Entry // its next message, without a reference
	Ready      int
	InProgress int // unacked, or on the way to another queue
	Retrying   int
}

// BlockedGroups returns the number of blocked groups and of their ready messages. list has the limit
// longest ones, and the limit ones with the oldest messages. Its order is by length.
func (q *Queue) BlockedGroups(limit int) (list []BlockedGroup, groups, messages int) {
	gs := q.ready.groups
	if gs == nil {
		return nil, 0, 0
	}
	byAge := func(a, b *group) int { return cmp.Compare(a.first, b.first) }
	byLength := func(a, b *group) int { return cmp.Or(cmp.Compare(b.ready, a.ready), byAge(a, b)) }
	keep := func(best []*group, g *group, order func(a, b *group) int) []*group {
		if i, _ := slices.BinarySearchFunc(best, g, order); i < limit {
			best = slices.Insert(best[:min(len(best), limit-1)], i, g)
		}
		return best
	}
	var longest, oldest []*group
	for g := range gs.waiting() {
		groups++
		messages += g.ready
		longest = keep(longest, g, byLength)
		oldest = keep(oldest, g, byAge)
	}
	both := append(longest, oldest...)
	slices.SortFunc(both, byLength)
	for _, g := range slices.Compact(both) {
		list = append(list, BlockedGroup{*gs.headOf(g), g.ready, int(g.held), int(g.retries)})
	}
	return list, groups, messages
}

func (r *ready) addGrouped(e *Entry) {
	r.enter(e)
	r.groups.add(e)
}

// removeGrouped is ready.removed for an entry that is still in its group.
func (r *ready) removeGrouped(e *Entry) {
	r.removed(e)
	r.groups.remove(e)
}

func (r *ready) browseGrouped(after uint64, limit int, out *[]Entry) (more bool) {
	for e := range r.groups.list.after(after) {
		if limit == 0 {
			return true
		}
		*out = append(*out, *e)
		limit--
	}
	return false
}

func (r *ready) withdrawGrouped(ranks []uint64, out *[]Entry) {
	for _, rank := range ranks {
		before := len(*out)
		r.groups.list.withRank(rank, func(_ slot, e *Entry) bool {
			*out = append(*out, *e)
			return false
		})
		if len(*out) > before {
			r.groups.remove(&(*out)[before])
		}
	}
}

// expungeGrouped is level.expunge for all groups.
func (r *ready) expungeGrouped(now int64, limit int, out *Effects) (soonest int64) {
	before := len(out.Dead)
	soonest = r.groups.list.appendExpired(now, limit, out)
	for i := range out.Dead[before:] {
		r.groups.remove(&out.Dead[before+i].Entry)
	}
	return soonest
}

// pageOutGrouped keeps the newest messages in memory. The oldest ones are usually those of blocked groups.
func (r *ready) pageOutGrouped(keep int64, committed uint64, limit int, out *[]*message.Message) (more bool) {
	l := &r.groups.list
	l.evict(l.pagedTo, func(e *Entry) bool {
		if r.resident <= keep || limit == 0 || waits(e, committed) {
			return false
		}
		limit--
		l.pagedTo = e.rank() + 1
		if cost := e.cost(); cost > 0 {
			*out = append(*out, e.Msg)
			e.Pos, e.Msg = e.Position(), nil
			r.resident -= cost
			r.addPaged(1, int64(e.Size))
		}
		return true
	})
	return limit == 0
}
