package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/journal"
)

const (
	// lookRecords is how many records are looked at with a queue locked.
	lookRecords = 1024
	// moveRecords and moveBytes bound what is copied with the queues concerned locked.
	moveRecords = 512
	moveBytes   = 256 << 10
)

// moving is a batch of records of the oldest segment on their way to the journal's end.
type moving struct {
	records []movedRecord
	queues  map[uint64]*movedQueue
	order   []*movedQueue // by id, the order in which they are locked

	last  journal.Position // of the last copy, 0 for none
	bytes int64            // upper bound of the copies' size
}

type movedRecord struct {
	pos     journal.Position
	due     int64
	targets []journal.Target
	payload []byte // nil once copied
	weight  int64
}

type movedQueue struct {
	q     *Queue
	moves []queue.Move // ascending (see compareMoves)
}

// copyBatch reads the first records of live and appends copies of those that are still live. It
// returns the batch, which the caller must pass to relocate, and the remaining records.
func (b *Broker) copyBatch(live []movedRecord) (*moving, []movedRecord, error) {
	n, bytes := 0, int64(0)
	for ; n < min(len(live), moveRecords) && bytes < moveBytes; n++ {
		r := &live[n]
		err := b.journal.Read(r.pos, func(payload []byte) error {
			r.payload, r.weight = slices.Clone(payload), payloadWeight(payload)
			return nil
		})
		if errors.Is(err, journal.ErrCorrupt) {
			// The message stays in its queue, which counts the loss at delivery.
			b.log.Error("a message's record cannot be copied forward", "position", r.pos, "error", err)
			r.targets = nil
		} else if err != nil {
			return nil, nil, err
		}
		bytes += journal.MessageSize(len(r.targets), len(r.payload))
	}
	m := b.moving(live[:n])
	m.last, m.bytes = b.copyLive(m), bytes
	for i := range m.records {
		m.records[i].payload = nil
	}
	return m, live[n:], nil
}

// moving makes a batch of records, with the queues that still exist.
func (b *Broker) moving(records []movedRecord) *moving {
	m := &moving{records: records, queues: make(map[uint64]*movedQueue)}
	b.topo.RLock()
	defer b.topo.RUnlock()
	for i := range records {
		r := &records[i]
		r.targets = slices.DeleteFunc(r.targets, func(t journal.Target) bool { return b.byID[t.Queue] == nil })
		for _, t := range r.targets {
			mq := m.queues[t.Queue]
			if mq == nil {
				mq = &movedQueue{q: b.byID[t.Queue]}
				m.queues[t.Queue] = mq
				m.order = append(m.order, mq)
			}
			mq.moves = append(mq.moves, queue.Move{Seq: t.Seq, From: r.pos, Due: r.due})
		}
	}
	for _, mq := range m.order {
		slices.SortFunc(mq.moves, compareMoves)
	}
	slices.SortFunc(m.order, func(a, b *movedQueue) int { return cmp.Compare(a.q.id, b.q.id) })
	return m
}

// live gives the records with a target that is live at this moment.
func (m *moving) live() []movedRecord {
	find(m.order, false)
	return slices.DeleteFunc(m.records, func(r movedRecord) bool {
		return !slices.ContainsFunc(r.targets, func(t journal.Target) bool { return m.queues[t.Queue].at(t.Seq, r.pos).Found })
	})
}

func queuesOf(moved []*movedQueue) []*Queue {
	queues := make([]*Queue, len(moved))
	for i, mq := range moved {
		queues[i] = mq.q
	}
	return queues
}

// find is queue.Find for the ready and unacked messages of queues, which it locks, some at a time. Nothing of one that is
// deleted is found.
func find(moved []*movedQueue, relocate bool) {
	for queues := queuesOf(moved); len(queues) > 0; {
		n := lockTogether(queues)
		findLocked(moved[:n], relocate)
		for _, q := range queues[:n] {
			q.mu.Unlock()
		}
		queues, moved = queues[n:], moved[n:]
	}
}

// findLocked is find for queues that are all locked.
func findLocked(moved []*movedQueue, relocate bool) {
	var holding []*movedQueue
	for _, mq := range moved {
		if mq.q.deleted {
			continue
		}
		mq.q.sm.Find(mq.moves, relocate)
		if mq.q.sm.Unacked() > 0 {
			holding = append(holding, mq)
		}
	}
	if len(holding) > 0 {
		held(queuesOf(holding), func(i int, s *slot) { queue.Match(holding[i].moves, &s.e, relocate) })
	}
}

func (q *movedQueue) at(seq uint64, from journal.Position) *queue.Move {
	i, ok := slices.BinarySearchFunc(q.moves, queue.Move{Seq: seq, From: from}, compareMoves)
	if !ok {
		return nil
	}
	return &q.moves[i]
}

func compareMoves(a, b queue.Move) int {
	return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.From, b.From))
}

// relocate waits until the copies of a batch are committed, then points the queues at them. A
// message that was settled meanwhile, or is between a channel and its queue, keeps its old position.
func (b *Broker) relocate(m *moving) error {
	if m.last == 0 {
		return nil
	}
	if err := b.journal.Sync(m.last); err != nil {
		return err
	}
	var relocated []*movedQueue
	for _, mq := range m.order {
		copied := mq.moves[:0]
		for _, move := range mq.moves {
			if move.To != 0 {
				move.Found = false
				copied = append(copied, move)
			}
		}
		if mq.moves = copied; len(copied) > 0 {
			relocated = append(relocated, mq)
		}
	}
	find(relocated, true)
	for i := range m.records {
		r := &m.records[i]
		if len(r.targets) == 0 {
			continue
		}
		w := r.weight
		for _, t := range r.targets {
			switch move := m.queues[t.Queue].at(t.Seq, r.pos); {
			case move == nil:
			case move.Found:
				b.journal.Free(move.From, 1, w)
			default:
				b.journal.Free(move.To, 1, w)
			}
		}
	}
	return nil
}

// copyLive appends copies of the batch's live messages and gives the last one's position, 0 for
// none. The queues are locked meanwhile, so a record that settles a message follows its copy.
func (b *Broker) copyLive(m *moving) (last journal.Position) {
	// Nobody else locks two queues, so the order cannot lead to a deadlock.
	for _, mq := range m.order {
		mq.q.mu.Lock()
	}
	defer func() {
		for _, mq := range m.order {
			mq.q.mu.Unlock()
		}
	}()
	findLocked(m.order, false)
	if !slices.ContainsFunc(m.order, func(mq *movedQueue) bool {
		return slices.ContainsFunc(mq.moves, func(m queue.Move) bool { return m.Found })
	}) {
		return 0
	}
	b.journal.Lock()
	defer b.journal.Unlock()
	for i := range m.records {
		r := &m.records[i]
		targets := make([]journal.Target, 0, len(r.targets))
		for _, t := range r.targets {
			if m.queues[t.Queue].at(t.Seq, r.pos).Found {
				targets = append(targets, t)
			}
		}
		if len(targets) == 0 {
			continue
		}
		b.upkeep.copied.Add(1)
		last = b.journal.Move(targets, r.weight, r.payload)
		for _, t := range targets {
			m.queues[t.Queue].at(t.Seq, r.pos).To = last
		}
	}
	var state []byte
	for _, mq := range m.order {
		state = mq.q.movedState(state, mq.moves)
	}
	if len(state) > 0 {
		last = b.journal.AppendState(state)
	}
	return last
}

// payloadWeight is the weight of a message whose record is intact.
func payloadWeight(payload []byte) int64 {
	_, _, _, _, _, body, err := splitMessage(payload)
	if err != nil {
		panic("BUG: broker: " + err.Error())
	}
	return weight(uint32(len(body)))
}
