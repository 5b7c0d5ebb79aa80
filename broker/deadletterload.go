package broker

import (
	"github.com/firemq/firemq/broker/internal/readahead"
	"github.com/firemq/firemq/broker/queue"
)

// unreadDeadLetters are a queue's dead letters from the first one that has to be read from disk.
// They count in Queue.limbo. Compaction does not find them, so their positions stay valid.
type unreadDeadLetters struct {
	window     *readahead.Window
	waiting    []queue.Dead
	forwarding bool // forwardUnread is due or running, and later dead letters must not overtake it
}

// unreadDead returns the dead letters that wait for a read. q.mu must be held.
func (q *Queue) unreadDead() []queue.Dead {
	if q.reads == nil {
		return nil
	}
	return q.reads.dead.waiting
}

// loadDeadLetter gives d its message. If that needs the disk, it takes d over and reports that it
// will be forwarded later. No lock is held.
func (t *turn) loadDeadLetter(d *deadItem) (later bool, err error) {
	q := d.q
	if d.Entry.Seq == 0 { // a refused publish is in memory, and was never in the queue's order
		return false, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reads == nil || !q.reads.dead.forwarding {
		later, err = q.takeOrFetchDead(t, &d.Entry)
		if !later {
			return false, err
		}
	}
	u := &q.reads.dead
	u.forwarding = true
	if len(u.waiting) >= deadBatch { // the pager does not see these, and the read may take long
		dropCommitted(&d.Entry, q.b.store.Committed())
	}
	u.waiting = append(u.waiting, d.Dead)
	return true, nil
}

// takeOrFetchDead gives the next dead letter its message, or starts a fetch that will call
// forwardUnread. An error means that the queue must retain the dead letter. q.mu must be held.
func (q *Queue) takeOrFetchDead(t *turn, e *queue.Entry) (fetching bool, err error) {
	if q.faults.MustWait(e, q.retained()) {
		return false, ErrNoSpace
	}
	if e.Msg != nil {
		return false, nil
	}
	u := &q.reading().dead
	if u.window == nil {
		u.window = q.b.reader.NewWindow()
	}
	e.Msg, err = u.window.Take(e.Pos, t.mono)
	if e.Msg != nil || err != nil {
		return false, err
	}
	if !u.window.Fetch(e.Pos, u.upcoming, q.forwardUnread) {
		return false, errStopping
	}
	return true, nil
}

func (u *unreadDeadLetters) upcoming(yield func(readahead.Ref) bool) {
	for i := range min(len(u.waiting), buryBatch) {
		e := &u.waiting[i].Entry
		if e.Msg == nil && !yield(readahead.Ref{Pos: e.Pos, Size: e.Size}) {
			return
		}
	}
}

// forwardUnread forwards the waiting dead letters in order, until one needs another read.
func (q *Queue) forwardUnread() {
	for more := true; more; {
		q.b.upkeep.awaitRoom(q.b.reader.Closing())
		q.b.upkeep.deadLetters.Wait(q.b.store)
		t := q.b.newTurn()
		for n, bytes := 0, 0; more && n < sweepBatch && int64(bytes) < q.b.backlog.Step(); n++ {
			d, found, err := q.nextUnread(t)
			if found {
				bytes += int(d.Entry.Size)
				t.forward(&d, err)
			}
			more = found
		}
		t.free()
	}
}

// nextUnread returns the first waiting dead letter, with its message or a read error. If it finds
// none, the list is empty or a fetch will call forwardUnread again.
func (q *Queue) nextUnread(t *turn) (d deadItem, found bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := &q.reads.dead
	if len(u.waiting) == 0 {
		u.waiting, u.forwarding = nil, false
		if !q.deleted {
			q.apply(t) // sets the expiry timer, which has waited for these
		}
		return d, false, nil
	}
	fetching, err := q.takeOrFetchDead(t, &u.waiting[0].Entry)
	if fetching {
		return d, false, nil
	}
	d = deadItem{q: q, Dead: u.waiting[0]}
	u.waiting[0] = queue.Dead{}
	u.waiting = u.waiting[1:]
	return d, true, err
}
