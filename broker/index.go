package broker

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"unsafe"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
)

// storeIndex implements store.Index. Only its methods and the pager lock several queues at once,
// always in the order of their ids.
type storeIndex struct{ b *Broker }

// captureTries is how often a checkpoint looks at a queue that has a message in transit.
const captureTries = 10_000

func (x storeIndex) Locate(all []*store.Moves, relocate bool, whileLocked func()) {
	var queues []*Queue
	var moves []*store.Moves
	x.b.topo.RLock()
	for _, m := range all {
		if q := x.b.topo.queueByID(m.ID); q != nil && len(m.Moves) > 0 {
			queues, moves = append(queues, q), append(moves, m)
		}
	}
	x.b.topo.RUnlock()
	inLockedGroups(queues, whileLocked != nil, func(first int, group []*Queue) {
		for i, q := range group {
			moves[first+i].Trashed = q.trash.bin.Find(q.id, moves[first+i].Moves, relocate)
			if q.role == roleState && !q.gone() {
				q.records.Find(moves[first+i].Moves, relocate)
			}
			if q.sm.Find(moves[first+i].Moves, relocate); q.quorum {
				moves[first+i].Quorum, moves[first+i].Mark = true, q.mark.Mark
			}
		}
		held(group, func(i int, s *slot) {
			e := group[i].afterCrash(s.Entry)
			if queue.Match(moves[first+i].Moves, &e, relocate) && relocate {
				s.Entry.Pos = e.Pos
			}
		})
		if whileLocked != nil {
			whileLocked()
		}
	})
}

func (x storeIndex) Capture(newState func(id uint64) *store.QueueState) error {
	queues := slices.DeleteFunc(x.b.queuesByID(), func(q *Queue) bool { return !q.durable })
	states := make(map[*Queue]*store.QueueState, len(queues))
	for _, q := range queues {
		states[q] = newState(q.id)
		if !q.captureKeys(states[q]) {
			return store.ErrBusy
		}
	}
	for range captureTries {
		var busy []*Queue
		inLockedGroups(queues, false, func(_ int, group []*Queue) {
			found := held(group, func(i int, s *slot) { states[group[i]].AddUnacked(group[i].afterCrash(s.Entry)) })
			for i, q := range group {
				inLine := 0
				for e := range q.line.All() {
					if e.Seq != 0 { // not a refused publish
						states[q].AddUnacked(*e)
						inLine++
					}
				}
				for _, o := range q.orphans {
					if o.label.Reason != notKept { // its mark follows
						states[q].AddUnacked(o.Entry)
					}
				}
				switch {
				case q.gone():
				case q.trash.sweeps > 0 || q.limbo > inLine || found[i] != q.sm.Unacked():
					states[q].Reset()
					busy = append(busy, q)
				case q.quorum:
					states[q].AddQueued(&q.sm, &q.mark.Mark)
					states[q].AddTrash(q.trash.bin)
				default:
					q.records.Each(func(e *queue.Entry) { states[q].AddUnacked(*e) })
					states[q].AddQueued(&q.sm, nil)
					states[q].AddTrash(q.trash.bin)
				}
			}
		})
		if queues = busy; len(busy) == 0 {
			return nil
		}
		runtime.Gosched()
	}
	return store.ErrBusy
}

func (x storeIndex) CaptureRetried(id uint64, state *store.QueueState) {
	x.b.topo.RLock()
	q := x.b.topo.queueByID(id)
	x.b.topo.RUnlock()
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.sm.HasRetried() {
		state.AddQueued(&q.sm, nil)
	}
}

// afterCrash returns an unacked entry as a recovery must find it. Checkpoints and compaction replace
// the records of deliverylog.go, so they store the same count and level. Otherwise later deliveries,
// which still have their records, would overtake this one.
func (q *Queue) afterCrash(e queue.Entry) queue.Entry {
	if q.quorum {
		e.Apply(e.Interrupted())
	}
	return e
}

// queuesByID returns the queues that can have records in the journal, in locking order.
func (b *Broker) queuesByID() []*Queue {
	// With the id beside it, a comparison need not load the queue from memory.
	type entry struct {
		id   uint64
		q    *Queue
		kept bool
	}
	b.topo.RLock()
	entries := make([]entry, 0, len(b.topo.byID))
	for id, q := range b.topo.byID {
		entries = append(entries, entry{id, q, b.topo.deleted.Keeps(id)})
	}
	vhosts := maps.Clone(b.topo.vhosts)
	b.topo.RUnlock()
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.id, b.id) })
	queues := make([]*Queue, 0, len(entries))
	for _, e := range entries {
		if e.kept || vhosts[e.q.vhost] != nil { // as in queueByID
			queues = append(queues, e.q)
		}
	}
	return queues
}

func compareIDs(a, b *Queue) int { return cmp.Compare(a.id, b.id) }

// captureKeys adds the de-duplication keys once the window knows the positions of all messages
// published so far.
func (q *Queue) captureKeys(state *store.QueueState) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for next, tries := q.sm.NextSeq(), 0; q.window != nil && q.window.Unplaced(next); tries++ {
		if tries == captureTries {
			return false
		}
		q.mu.Unlock()
		runtime.Gosched()
		q.mu.Lock()
	}
	if q.window != nil && !q.deleted {
		state.AddKeys(q.window)
	}
	return true
}

// inLockedGroups calls f for consecutive groups of queues while they are locked. first is the
// group's index in queues. With all, there is only one group.
func inLockedGroups(queues []*Queue, all bool, f func(first int, group []*Queue)) {
	maxReady := readyPerGroup(queues)
	for first, end := 0, 0; end < len(queues); first = end {
		var unacked, ready int
		for end < len(queues) && (all || end-first < together && unacked < togetherHeld && ready < maxReady) {
			queues[end].mu.Lock()
			unacked += queues[end].sm.Unacked()
			ready += queues[end].sm.Len()
			end++
		}
		f(first, queues[first:end])
		for _, q := range queues[first:end] {
			q.mu.Unlock()
		}
	}
}

// readyPerGroup returns the backlog at which a group ends, so that a queue is not locked while the
// backlogs of many others are visited. Each group may have to search all unacked messages, so it gets
// at least as many ready ones.
func readyPerGroup(queues []*Queue) int {
	const minReady = 4096
	unacked := 0
	for _, q := range queues {
		q.mu.Lock()
		unacked += q.sm.Unacked()
		q.mu.Unlock()
	}
	return max(minReady, unacked)
}

// An unacked message is in the ring of the channel that it was delivered to, not in its queue.
// Compaction and checkpoints have to find all of a queue's: they look, with the queue locked, at
// the channels of its consumers and at its strays, the channels that may hold some without a
// consumer. For a moment, or longer while upkeep settles very many, a message is in neither,
// between a channel's ring and its queue; then fewer are found than the queue counts.

// stray notes that ch may hold messages of q without a consumer. Lock held.
func (q *Queue) stray(ch *Channel) {
	if q.strays == nil {
		q.strays = make(map[*Channel]struct{})
	}
	q.strays[ch] = struct{}{}
	if len(q.strays) >= 64 && len(q.strays) >= int(q.strayLimit) {
		held([]*Queue{q}, func(int, *slot) {})
		q.strayLimit = int32(2 * len(q.strays))
	}
}

// A channel that holds messages of many queues is gone through once for several of them, not once for each: together
// is how many queues are locked for that at most, and togetherHeld about how many unacked messages they have together.
const (
	together     = 256
	togetherHeld = 64 << 10
)

// held calls f for each unacked message of queues that is in a channel's ring, with its queue's index and the channel's
// Peer locked, and gives their number for each queue. Strays without any are forgotten. All of the queues are locked.
func held(queues []*Queue, f func(i int, s *slot)) []int {
	index := make(map[*Queue]int, len(queues))
	channels := make(map[*Channel][]int) // with the queues that they do not consume
	var sieve sieve                      // most slots are of other queues
	for i, q := range queues {
		if q.gone() || q.sm.Unacked() == 0 {
			clear(q.strays)
			continue
		}
		index[q] = i
		sieve.add(q)
		consuming := q.consumers.Channels()
		for ch := range consuming {
			if _, known := channels[ch]; !known {
				channels[ch] = nil
			}
		}
		for ch := range q.strays {
			if consuming[ch] == 0 {
				channels[ch] = append(channels[ch], i)
			}
		}
	}
	n := make([]int, len(queues))
	before := make([]int, len(queues))
	for ch, strays := range channels {
		for _, i := range strays {
			before[i] = n[i]
		}
		ch.eachSlot(false, func(s *slot) {
			if s.Queue == nil || !sieve.has(s.Queue) {
				return
			}
			if i, ok := index[s.Queue]; ok {
				f(i, s)
				n[i]++
			}
		})
		for _, i := range strays {
			if n[i] == before[i] {
				delete(queues[i].strays, ch)
			}
		}
	}
	return n
}

// sieve says of a queue that it is surely not one of a few hundred, or that it may be, and looks at its address alone.
type sieve [64]uint64

func (s *sieve) add(q *Queue) {
	word, bit := sieveBit(q)
	s[word] |= bit
}

func (s *sieve) has(q *Queue) bool {
	word, bit := sieveBit(q)
	return s[word]&bit != 0
}

func sieveBit(q *Queue) (word int, bit uint64) {
	h := uint64(uintptr(unsafe.Pointer(q))) * 0x9E3779B97F4A7C15 >> 52
	return int(h >> 6), 1 << (h & 63)
}

// eachSlot calls f for each slot of the channel's rings, those of its open transaction and settled ones too, with its Peer locked.
// skipPaged omits the oldest slots, as far as they have no body in memory.
func (ch *Channel) eachSlot(skipPaged bool, f func(*slot)) {
	each := func(u *unackedRing) {
		i := 0
		if skipPaged {
			i = u.FirstInMemory()
		}
		for ; i < u.End(); i++ {
			f(u.At(i))
		}
	}
	ch.peer.Lock()
	each(&ch.unacked)
	for i := range ch.inTx.list {
		f(&ch.inTx.list[i].slot)
	}
	for i := range ch.inTx.whole {
		each(&ch.inTx.whole[i].left)
	}
	if ch.peer.Unlock() {
		panic("BUG: broker: looking at unacked messages staged bytes")
	}
}
