package browse

import (
	"cmp"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

// Batch is how many messages are copied per lock acquisition.
const Batch = 256

// Source is one queue. Its callbacks run with a lock held, which keeps their entries in place.
type Source interface {
	// Inspect calls f unless the queue is deleted.
	Inspect(f func(*queue.Queue))
	// EachUnacked visits the queue's unacked messages. channel is a handle for FindUnacked.
	EachUnacked(f func(channel any, tag, seq uint64, deliveredAt int64))
	// FindUnacked calls f unless the message has been settled.
	FindUnacked(channel any, tag uint64, f func(*queue.Entry, *Holder))
	// Load reads a message from the journal. The caller gets its reference.
	Load(pos uint64) (*message.Message, error)
	// Properties decodes the properties of any protocol.
	Properties(*message.Message) (table.Properties, error)
	// LogUnreadable reports a failed read of a message that is still in the queue.
	LogUnreadable(seq, pos uint64, err error)
}

// Browser reads a Source.
type Browser struct {
	Source
	SkipBodies bool                        // paged messages are read only if a filter needs them
	Visible    func(*message.Message) bool // nil: all messages
	Numbering  Numbering
	Removed    Removed // nil unless it reads the trash

	covers   func(*Browsed) bool // the selection of a transfer; nil: all messages
	requeues uint64              // of the queue when the current batch was copied
}

// Page passes the messages after req.From to each, until that returns false or a limit is reached.
func (b *Browser) Page(req *Browse, each func(m *Browsed) (more bool)) Page {
	page := b.scan(req, each)
	page.Selection = b.selectAll()
	return page
}

// selectAll returns the selection of the messages that the queue has now.
func (b *Browser) selectAll() Selection {
	s := Selection{run: b.Numbering.run}
	if b.Removed != nil {
		_, s.end = b.Removed.Live()
		return s
	}
	b.Inspect(func(q *queue.Queue) {
		s.end = q.NextSeq()
		if retries, _ := q.Retries(); retries+q.Unacked() > 0 {
			s.requeues = q.Requeues() + 1
		}
	})
	return s
}

// MessageAt returns the ready or delayed message at a place, or nil if it has left or is unreadable.
// The caller gets a reference.
func (b *Browser) MessageAt(place queue.Place) *message.Message {
	var m Browsed
	b.Inspect(func(q *queue.Queue) {
		before := justBefore(place)
		var found []queue.Entry
		for more := true; more && len(found) == 0; {
			more = q.Browse(&before, 1, &found)
		}
		if len(found) > 0 && before == place {
			m = describe(&found[0], StageReady, place)
		}
	})
	if m.Seq != 0 && m.Msg == nil {
		b.load(&m)
	}
	return m.Msg
}

func (b *Browser) scan(req *Browse, each func(m *Browsed) (more bool)) Page {
	page := Page{Next: req.From, More: true}
	began := time.Now()
	skip := req.Skip
	var batch []Browsed
	for page.More {
		var more bool
		batch, more = b.nextBatch(page.Next, batch[:0])
		for i := range batch {
			m := &batch[i]
			page.Next = After(m)
			if skip > 0 {
				skip--
				m.release()
				continue
			}
			if b.covers != nil && !b.covers(m) {
				m.release()
				continue
			}
			page.Scanned++
			wanted := true
			if b.selects(req, m) {
				page.Shown++
				m.Seq = b.Numbering.Shown(m.Seq)
				wanted = each(m)
			}
			m.release()
			if !wanted || req.limitReached(&page, began) {
				releaseAll(batch[i+1:])
				page.More = more || i+1 < len(batch)
				return page
			}
		}
		page.More = more
	}
	return page
}

func (req *Browse) limitReached(page *Page, began time.Time) bool {
	if page.Shown == req.Limit || page.Scanned == req.Scan {
		return true
	}
	const clockInterval = 64 // scanned messages
	return req.Time > 0 && page.Scanned%clockInterval == 0 && time.Since(began) > req.Time
}

// nextBatch fills an empty list with up to Batch messages after a cursor.
func (b *Browser) nextBatch(from Cursor, list []Browsed) (_ []Browsed, more bool) {
	if b.Removed != nil {
		return b.nextRemoved(from, list)
	}
	switch from.Stage {
	case StageUnacked:
		return b.nextUnacked(from, list)
	case StageRetained:
		return b.nextRetained(from, list)
	}
	entries := make([]queue.Entry, 0, Batch)
	b.Inspect(func(q *queue.Queue) {
		b.requeues = q.Requeues()
		if from.Stage == StageRetrying {
			more = q.BrowseRetries(&from.place, Batch, &entries)
		} else {
			more = q.Browse(&from.place, Batch, &entries)
		}
		for i := range entries {
			e := &entries[i]
			list = append(list, describe(e, from.Stage, q.PlaceOf(e, from.Stage.Scheduled())))
		}
	})
	return list, more
}

// nextRetained is nextBatch for retained dead letters. Retries can reorder them, so a
// cursor is stable only in sequence order, which takes a full scan.
func (b *Browser) nextRetained(from Cursor, list []Browsed) (_ []Browsed, more bool) {
	bySeq := func(m Browsed, seq uint64) int { return cmp.Compare(m.Seq, seq) }
	insert := func(e *queue.Entry) {
		index, duplicate := slices.BinarySearchFunc(list, e.Seq, bySeq)
		if duplicate || e.Seq <= from.place.Seq {
			return
		}
		place := e.Place(false)
		place.Seq = e.Seq
		list = slices.Insert(list, index, describe(e, StageRetained, place))
		if len(list) > Batch {
			list[Batch].release()
			list = list[:Batch]
			more = true
		}
	}
	var entries []queue.Entry
	var scan queue.Place
	for scanning := true; scanning; {
		scanning = false // if the queue is deleted
		entries = entries[:0]
		b.Inspect(func(q *queue.Queue) {
			scanning = q.BrowseRetained(&scan, Batch, &entries)
			for i := range entries {
				insert(&entries[i])
			}
		})
	}
	return list, more
}

// selects reports whether m belongs on the page. It loads a paged message if necessary.
func (b *Browser) selects(req *Browse, m *Browsed) bool {
	if _, listed := req.Sequences[b.Numbering.Shown(m.Seq)]; req.Sequences != nil && !listed {
		return false
	}
	if m.Msg == nil && (!b.SkipBodies || req.Match != nil || b.Visible != nil) {
		present := b.load(m)
		if !present {
			return false
		}
	}
	if b.Visible != nil && !b.Visible(m.Msg) {
		return false
	}
	return req.Match == nil || req.Match.matches(b.Properties, m)
}

// load reads m from the journal. It reports false if m has left its stage. m.Msg stays nil if the
// message is present but unreadable.
func (b *Browser) load(m *Browsed) (present bool) {
	const attempts = 3 // compaction can move the record before each read
	for range attempts {
		msg, err := b.Load(m.pos)
		if err == nil {
			m.Msg = msg
			m.Since = Since(msg.Taken, m.Due)
			return true
		}
		pos, present := b.locate(m)
		if !present {
			return false
		}
		if pos == m.pos {
			b.LogUnreadable(m.Seq, m.pos, err)
			return true
		}
		m.pos = pos
	}
	return true
}

// locate returns the current journal position of m.
func (b *Browser) locate(m *Browsed) (pos uint64, present bool) {
	if b.Removed != nil {
		return b.locateRemoved(m)
	}
	if m.Stage == StageUnacked {
		b.FindUnacked(m.channel, m.Holder.Tag, func(e *queue.Entry, _ *Holder) {
			pos, present = e.Position(), true
		})
		return pos, present
	}
	before := justBefore(m.place)
	b.Inspect(func(q *queue.Queue) {
		var found []queue.Entry
		if m.Stage == StageRetained {
			q.BrowseRetained(&before, 1, &found)
		} else {
			q.Browse(&before, 1, &found)
		}
		if len(found) > 0 && found[0].Seq == m.Seq {
			pos, present = found[0].Position(), true
		}
	})
	return pos, present
}

func justBefore(p queue.Place) queue.Place {
	if p.Delayed {
		p.Seq--
	} else {
		p.Key--
	}
	return p
}

// describe copies an entry and retains its message. It runs in a callback of the Source.
func describe(e *queue.Entry, stage Stage, place queue.Place) Browsed {
	m := Browsed{
		Stage: stage, Seq: e.Seq, Msg: e.Msg, Size: int(e.Size), Expiry: e.Expiry, Due: e.Due,
		Priority: e.Priority, Deliveries: int(e.Requeues()), Redelivered: e.Redelivered,
		place: place, counted: e.Deliveries, pos: e.Position(), retried: e.Retried,
	}
	if m.Msg != nil {
		m.Msg.Retain(1)
		m.Since = Since(m.Msg.Taken, e.Due)
	}
	return m
}

// Since returns when a message began to wait: at its arrival, or at its due time if that is later.
// It returns 0 if the arrival time is unknown.
func Since(taken, due int64) int64 {
	if taken == 0 {
		return 0
	}
	return max(taken, due)
}

func (m *Browsed) release() {
	if m.Msg != nil {
		m.Msg.Release()
		m.Msg = nil
	}
}

func releaseAll(list []Browsed) {
	for i := range list {
		list[i].release()
	}
}
