package queue

import (
	"iter"
	"math"
)

// groups holds the ready messages of a queue with message groups, and decides whose turn it is.
//
// All entries are in one list by rank. Limits, expiry, browsing and paging use that list, so they do not
// depend on the number of groups. A group has only the ranks of its messages, and its slots.
//
// Invariants:
//   - A group exists while it has a ready message or a slot in use, and is in exactly one ring.
//   - It is in blocked unless it has a ready message and a free slot.
//   - Its messages leave in order of rank. A requeued message keeps its rank, and so is the next one.
type groups struct {
	list        rankList
	byKey       map[uint64]*group // by Entry.Group; nil in a Backlog
	concurrency uint32

	turns       ring // the first one is served next
	uncommitted ring // their next message waited for the journal at the position committed
	blocked     ring
	nWaiting    int // the groups in blocked that have a ready message
	committed   uint64
	unappended  bool // a message of uncommitted had no record yet, so it may turn out to be Early

	recent *group   // the result of the last lookup, or nil
	spare  []*group // spares an allocation for each message of a short queue
	peak   int      // of len(byKey)
	ranks  int64    // the memory of all rankQueues

	restoring heap // see restore
}

// group takes 64 bytes. One more field would move it into the allocator's class of 80 bytes.
type group struct {
	prev, next *group
	key        uint64
	first      uint64     // the rank of its next message, while ready > 0
	later      *rankQueue // the ranks of the others; nil until there is one
	ready      int
	// stale is the number of ranks in later whose messages have left from the middle of the group.
	stale     int32
	held      uint32 // slots of unacked messages and of Queue.HoldGroup
	retries   uint32 // slots of messages that wait for a retry
	isBlocked bool
	isWaiting bool // nWaiting counts it
}

const (
	// GroupMemory is about the memory of a group with few messages, in bytes.
	GroupMemory = 128
	maxSpare    = 256
)

// ring is a circular list of groups.
type ring struct{ end group }

func (r *ring) init() { r.end.prev, r.end.next = &r.end, &r.end }

// first returns nil if the ring is empty.
func (r *ring) first() *group {
	if r.end.next == &r.end {
		return nil
	}
	return r.end.next
}

// append moves g to the end of r.
func (r *ring) append(g *group) {
	g.unlink()
	g.prev, g.next = r.end.prev, &r.end
	g.prev.next, r.end.prev = g, g
}

// prepend moves all groups of other to the front of r.
func (r *ring) prepend(other *ring) {
	if first, last := other.first(), other.end.prev; first != nil {
		first.prev, last.next = &r.end, r.end.next
		r.end.next.prev, r.end.next = last, first
		other.init()
	}
}

// all allows the removal of the group at hand.
func (r *ring) all(yield func(*group) bool) {
	for g := r.end.next; g != &r.end; {
		next := g.next
		if !yield(g) {
			return
		}
		g = next
	}
}

func (g *group) unlink() {
	if g.next != nil {
		g.prev.next, g.next.prev = g.next, g.prev
		g.prev, g.next = nil, nil
	}
}

func newGroups(concurrency uint32) *groups {
	gs := &groups{byKey: map[uint64]*group{}, concurrency: concurrency}
	gs.turns.init()
	gs.uncommitted.init()
	gs.blocked.init()
	return gs
}

func (gs *groups) all(yield func(*group) bool) {
	for _, r := range [...]*ring{&gs.turns, &gs.uncommitted, &gs.blocked} {
		for g := range r.all {
			if !yield(g) {
				return
			}
		}
	}
}

// lookup returns nil if the group does not exist.
func (gs *groups) lookup(key uint64) *group {
	if gs.recent == nil || gs.recent.key != key {
		gs.recent = gs.byKey[key]
	}
	return gs.recent
}

// ensure finds or creates a group. update must follow.
func (gs *groups) ensure(key uint64) *group {
	if g := gs.lookup(key); g != nil {
		return g
	}
	var g *group
	if n := len(gs.spare); n > 0 {
		g, gs.spare = gs.spare[n-1], gs.spare[:n-1]
	} else {
		g = new(group)
	}
	g.key = key
	gs.byKey[key], gs.recent = g, g
	gs.peak = max(gs.peak, len(gs.byKey))
	return g
}

// hasSlots reports whether n more messages of the group may be in progress.
func (gs *groups) hasSlots(g *group, n int) bool {
	return g.key == NoKey || int64(g.held)+int64(g.retries)+int64(n) <= int64(gs.concurrency)
}

// update puts a changed group into its ring, or deletes it.
func (gs *groups) update(g *group) {
	full := !gs.hasSlots(g, 1)
	gs.setWaiting(g, full && g.ready > 0)
	switch blocked := full || g.ready == 0; {
	case g.ready == 0 && g.held == 0 && g.retries == 0:
		gs.delete(g)
	case blocked == g.isBlocked && g.next != nil:
	case blocked:
		g.isBlocked = true
		gs.blocked.append(g)
	default:
		g.isBlocked = false
		gs.turns.append(g)
	}
}

func (gs *groups) setWaiting(g *group, waiting bool) {
	if g.isWaiting {
		gs.nWaiting--
	}
	if waiting {
		gs.nWaiting++
	}
	g.isWaiting = waiting
}

func (gs *groups) delete(g *group) {
	g.unlink()
	delete(gs.byKey, g.key)
	gs.recent = nil
	if len(gs.spare) < maxSpare {
		gs.spare = append(gs.spare, g)
	} else {
		gs.ranks -= g.later.memory()
	}
	if n := len(gs.byKey); gs.peak > 16*max(n, maxSpare) { // a map never frees its memory
		gs.byKey, gs.peak = make(map[uint64]*group, n), n
		for g := range gs.all {
			gs.byKey[g.key] = g
		}
	}
}

// add makes a message ready, at the place of its rank.
func (gs *groups) add(e *Entry) {
	gs.list.insert(e)
	g, rank := gs.ensure(e.Group), e.rank()
	g.ready++
	if g.ready == 1 {
		g.first = rank
		gs.update(g)
		return
	}
	gs.ranks -= g.later.memory()
	if g.later == nil {
		g.later = new(rankQueue)
	}
	g.later.push(max(rank, g.first))
	gs.ranks += g.later.memory()
	if rank < g.first {
		g.first = rank
		gs.headChanged(g)
	}
}

// remove takes out a ready message, wherever it is.
func (gs *groups) remove(e *Entry) {
	rank, key := e.rank(), e.Group
	at, _ := gs.list.find(rank, key)
	gs.list.remove(at)
	g := gs.lookup(key)
	if g == nil { // in a Backlog
		return
	}
	g.ready--
	gs.ranks -= g.later.memory()
	switch {
	case g.ready == 0 && g.stale > 0:
		g.later, g.stale = nil, 0
	case g.ready == 0:
	case rank == g.first:
		gs.advance(g)
		gs.headChanged(g)
	case int(g.stale) > g.ready+segmentSize || g.stale == math.MaxInt32:
		gs.dropStale(g)
	default:
		g.stale++
	}
	gs.ranks += g.later.memory()
	gs.update(g)
}

// headChanged makes committedHead look at uncommitted again, unless the group cannot be in it.
func (gs *groups) headChanged(g *group) {
	if !g.isBlocked && gs.turns.end.prev != g {
		gs.committed = 0
	}
}

// advance finds the next message of a group that has one.
func (gs *groups) advance(g *group) {
	g.first = g.later.pop()
	for g.stale > 0 && gs.headOf(g) == nil {
		g.first = g.later.pop()
		g.stale--
	}
}

// dropStale rebuilds group.later. A message that has left and returned is in it twice.
func (gs *groups) dropStale(g *group) {
	old := *g.later
	g.later, g.stale = new(rankQueue), 0
	previous, uses := g.first, 1
	for rank, ok := old.next(); ok; rank, ok = old.next() {
		if rank != previous {
			previous, uses = rank, 0
		}
		present := 0
		gs.list.withRank(rank, func(_ slot, e *Entry) bool {
			if e.Group == g.key {
				present++
			}
			return true
		})
		if uses < present {
			g.later.push(rank)
			uses++
		}
	}
}

func (gs *groups) headOf(g *group) *Entry {
	_, e := gs.list.find(g.first, g.key)
	return e
}

// inTurn returns the group that is served next, or nil if all are blocked.
func (gs *groups) inTurn() *group {
	if g := gs.turns.first(); g != nil {
		return g
	}
	return gs.uncommitted.first()
}

// head returns the message that leaves next, or nil if all groups are blocked.
func (gs *groups) head() *Entry {
	if g := gs.inTurn(); g != nil {
		gs.recent = g
		return gs.headOf(g)
	}
	return nil
}

// committedHead is head, but groups whose message waits for the journal yield their turn until the next
// commit. A tenant that keeps publishing would otherwise limit all others to one message per commit.
func (q *Queue) committedHead(committed uint64) *Entry {
	gs := q.ready.groups
	if committed != gs.committed {
		gs.committed = committed
		gs.unappended = false
		gs.turns.prepend(&gs.uncommitted)
	}
	for {
		e := gs.head()
		if gs.turns.first() == nil || !q.withholds(e, committed) {
			return e
		}
		gs.unappended = gs.unappended || e.Position() == 0
		gs.uncommitted.append(gs.turns.first())
	}
}

// endTurn precedes the removal of the head. With hold, that message takes a slot.
func (gs *groups) endTurn(hold bool) {
	g := gs.inTurn()
	gs.turns.append(g)
	if hold {
		g.held++
	}
}

// countSlots changes the slots that a group has in use.
func (gs *groups) countSlots(key uint64, held, retries int) {
	g := gs.ensure(key)
	g.held += uint32(held)
	g.retries += uint32(retries)
	gs.update(g)
}

// admits reports whether a new message of the group would have a slot, after its ready ones.
func (gs *groups) admits(key uint64) bool {
	g := gs.lookup(key)
	return g == nil || gs.hasSlots(g, g.ready+1)
}

func (gs *groups) setConcurrency(n uint32) {
	if n == gs.concurrency {
		return
	}
	gs.concurrency = n
	for g := range gs.all { // it visits a group again that has moved to a later ring, which does no harm
		gs.update(g)
	}
}

// detach moves the list into a new value for a Backlog. The retries leave with it.
func (gs *groups) detach() *groups {
	detached := &groups{list: gs.list}
	gs.list, gs.spare, gs.recent, gs.ranks = rankList{}, nil, nil, 0
	gs.turns.prepend(&gs.uncommitted)
	gs.turns.prepend(&gs.blocked)
	gs.byKey = map[uint64]*group{}
	gs.nWaiting = 0
	for g := range gs.turns.all {
		if g.held > 0 {
			kept := gs.ensure(g.key)
			kept.held = g.held
			gs.update(kept)
		}
	}
	gs.turns.init()
	gs.peak = len(gs.byKey)
	return detached
}

// restore is add for a recovery, which supplies the messages in order of Seq. Those that have joined their
// groups later wait in a heap, because the list is slow for insertions among packed entries.
func (gs *groups) restore(e *Entry) {
	if e.Lag != 0 {
		gs.restoring.push(e)
	}
	for len(gs.restoring) > restoreBatch || len(gs.restoring) > 0 && gs.restoring[0].rank() < e.Seq {
		gs.restoreJoined()
	}
	if e.Lag == 0 {
		gs.add(e)
	}
}

func (gs *groups) restoreJoined() {
	gs.add(&gs.restoring[0])
	gs.restoring.pop()
}

// maxUpcoming bounds the work of upcoming, which may decode a segment for each entry.
const maxUpcoming = 1024

// upcoming yields the next messages of the groups that have a free slot, one round after the other.
func (gs *groups) upcoming(yield func(*Entry) bool) {
	type cursor struct {
		key   uint64
		later rankQueue
	}
	var cursors []cursor
	left := maxUpcoming
	visit := func(rank, key uint64) bool {
		left--
		_, e := gs.list.find(rank, key)
		return (e == nil || yield(e)) && left > 0
	}
	for g := range gs.turns.all {
		if !visit(g.first, g.key) {
			return
		}
		if g.ready > 1 {
			cursors = append(cursors, cursor{g.key, *g.later})
		}
	}
	for len(cursors) > 0 {
		c := cursors[0]
		cursors = cursors[1:]
		if rank, ok := c.later.next(); ok {
			if !visit(rank, c.key) {
				return
			}
			cursors = append(cursors, c)
		}
	}
}

// waiting yields the groups whose ready messages have no free slot.
func (gs *groups) waiting() iter.Seq[*group] {
	return func(yield func(*group) bool) {
		for g := range gs.blocked.all {
			if g.ready > 0 && !yield(g) {
				return
			}
		}
	}
}

func (gs *groups) memory() int64 {
	return gs.list.memory + gs.ranks + int64(len(gs.byKey))*GroupMemory
}
