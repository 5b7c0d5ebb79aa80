package queue

import "github.com/firemq/firemq/broker/message"

// Trial is a copy of a queue without bodies and consumers. A preview runs the queue's own rules on it,
// to learn which messages a change would remove. Its entries are packed, and take a few bytes each.
type Trial struct {
	q    Queue
	at   Place  // how far Copy has come
	end  uint64 // the original's next rank when the copy began; Publish numbers its entries from here
	now  int64
	page []Entry
	last Place // of the ready entry that was copied last
}

// NewTrial returns an empty trial for Copy. Time stands still in it.
func (q *Queue) NewTrial(now int64) *Trial {
	t := &Trial{at: Before(false), end: q.nextSeq, now: now}
	t.q.Init(q.cfg)
	t.q.SetNextSeq(q.nextSeq)
	if q.ready.levels != nil {
		t.q.ready.levels.turn = q.ready.levels.turn
	}
	return t
}

// Copy copies the next entries that count toward a drop-head limit. The original may change between
// the calls, and later arrivals are omitted.
func (t *Trial) Copy(from *Queue) (more bool) {
	t.page = t.page[:0]
	more = from.Browse(&t.at, sweep, &t.page)
	for _, e := range t.page {
		if e.rank() >= t.end || t.at.Delayed && !e.Retried {
			continue
		}
		c := Entry{Seq: e.rank(), Pos: e.rank(), Journaled: true, Expiry: e.Expiry, Size: e.Size, Priority: e.Priority, Grade: e.Grade}
		if t.at.Delayed {
			c.Retried, c.Due = true, t.now+1
		} else {
			// Restore needs rising numbers, but two ranks can be equal once Entry.Lag is at its maximum.
			if from.PlaceOf(&e, false).Priority == t.last.Priority {
				c.Seq = max(c.Seq, t.last.Key+1)
			}
			t.last = t.q.PlaceOf(&c, false)
		}
		t.q.Restore(c)
	}
	if retries, _ := from.Retries(); !more && !t.at.Delayed && retries > 0 {
		t.at = Before(true)
		return true
	}
	return more
}

// Reconfigure ends the copying, and applies cfg. It passes the removed entries to dead in batches.
// It can be called again.
func (t *Trial) Reconfigure(cfg Config, dead func([]Dead)) {
	t.page = nil
	t.q.Restored()
	var out Effects
	t.q.Reconfigure(cfg, t.now, &out)
	t.finish(&out, dead)
}

// Source is the caller's reference to a message that it adds to a trial.
type Source struct {
	Lineage uint16 // below MaxLineages
	Place   Place  // of a ready message
}

// A Source is packed into Entry.Pos. A rank that does not fit refers to no message.
const (
	rankBits    = 43
	MaxLineages = 1 << 12
)

// Publish adds a message without a delay or an expiration of its own. It ignores limits that reject.
//
// With nil attributes, the message is a delivery of the original queue, and from.Place is its
// Entry.Place. It returns as after a close, and the next Reconfigure applies the limits.
func (t *Trial) Publish(a *message.Attributes, size int, from Source, dead func([]Dead)) {
	pos := (uint64(from.Lineage)<<8|uint64(from.Place.Priority))<<rankBits | min(max(from.Place.Key, 1), 1<<rankBits-1)
	e := Entry{Seq: t.q.nextSeq, Pos: pos, Journaled: true, Size: uint32(size)}
	if a == nil {
		t.requeue(e, from.Place)
		return
	}
	if t.q.cfg.MessageTTL == 0 {
		e.Expiry = t.now
	}
	t.q.Prioritize(&e, a)
	var out Effects
	if !t.q.fleets(&e, t.now, &out) {
		t.q.Restore(e)
		t.q.fit(e.Size, t.now, &out)
	}
	t.finish(&out, dead)
}

// requeue marks the entry as Redelivered, which tells SourceOf that it is not a copy.
func (t *Trial) requeue(e Entry, at Place) {
	e.Seq, e.Priority, e.Redelivered = at.Key, at.Priority, true
	e.Priority = t.q.requeueLevel(&e, false)
	if t.q.cfg.Grouped {
		e.Group = NoKey
	}
	t.q.reinsert(&e)
}

// finish does the work of the queue's owner and its timer.
func (t *Trial) finish(out *Effects, dead func([]Dead)) {
	for {
		t.q.Dispatch(t.now, 0, sweep, out)
		t.q.Expire(t.now, out)
		if len(out.Dead) == 0 {
			return
		}
		dead(out.Dead)
		out.Reset()
	}
}

// SourceOf returns what Publish was given for an entry. An entry of the original queue has its place
// there, and the lineage own.
func (t *Trial) SourceOf(e *Entry, own uint16) Source {
	if e.Seq < t.end && !e.Redelivered {
		return Source{own, t.q.PlaceOf(e, false)}
	}
	return Source{uint16(e.Pos >> (rankBits + 8)), Place{Priority: uint8(e.Pos >> rankBits), Key: e.Pos & (1<<rankBits - 1)}}
}
