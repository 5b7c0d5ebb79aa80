package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/dedup"
)

// A queue that de-duplicates has a window of the keys of the messages that it took. A publish with a
// key that is there is a repetition: it is counted and confirmed, not enqueued. The confirm waits until the
// original's record is safe, because it promises the same.
//
// Keys come back with the journal: from the records that a start replays, and before those from the
// checkpoint, which has no key whose record might be lost. Where keys outlive their messages, the journal
// keeps the records, and that checkpoint, until the next one (journal.Keep). So after a crash a key is known if and
// only if its message was safe, and a publisher that repeats what was not confirmed is neither
// refused what is lost nor served twice.

// verdict says why a queue did not take a message.
type verdict uint8

const (
	taken verdict = iota
	full
	early   // a repetition of a message whose record another connection is about to append
	longKey // see admitToGroup
	manyGroups
	manyVHostGroups
	missingKey
)

// keysOf gives the keys of a run by what by names.
func (b *Broker) keysOf(t *turn, pubs []publish, by string) []dedup.Key {
	t.keys = grow(t.keys, len(pubs))
	for i := range pubs {
		m := pubs[i].msg
		t.keys[i] = b.keyOf(t, &m.Attributes, m.Props(), by)
	}
	return t.keys
}

func (b *Broker) keyOf(t *turn, a *message.Attributes, props []byte, by string) (key dedup.Key) {
	switch codec := b.codecs[a.Encoding]; {
	case by == dedup.MessageID:
		key = dedup.KeyOf(codec.Properties(props).MessageID)
	case a.HasHeaders:
		t.headers = codec.Headers(t.headers[:0], props)
		v, _ := t.headers.Get(by)
		key = dedup.KeyIn(v)
		clear(t.headers)
		t.headers = kept(t.headers)
	}
	return key
}

// ownSpan is a range of messages that a turn has put into a queue with a window.
type ownSpan struct {
	q        *Queue
	from, to uint64
}

// repeats looks for the original of a message of key k. verdict is early when nobody can say yet whether that is
// safe; then the message is refused, for its publisher to try again. q locked.
func (q *Queue) repeats(t *turn, k dedup.Key, first uint64) (repeated bool, v verdict) {
	o, known := q.window.Find(k, t.now)
	if !known {
		return false, taken
	}
	switch {
	case o.Pos == dedup.Never || o.Pos == 0 && (o.Seq >= first || t.owns(q, o.Seq)):
		// There is nothing to wait for, or it waits for the same record.
	case o.Pos == 0:
		return true, early
	default:
		t.original = max(t.original, o.Pos)
	}
	q.stats.Duplicate++
	return true, taken
}

// owns says whether the transaction that is being committed has put that message into q.
func (t *turn) owns(q *Queue, seq uint64) bool {
	return t.batch != nil && slices.ContainsFunc(t.batch.spans, func(s ownSpan) bool { return s.q == q && s.from <= seq && seq <= s.to })
}

// placed tells the windows where the records of their messages are. No lock held.
func placed(spans []ownSpan, pos store.Position) {
	for _, s := range spans {
		s.q.mu.Lock()
		if s.q.window != nil {
			s.q.window.Appended(s.from, s.to, pos)
		}
		s.q.mu.Unlock()
	}
}

// rewindow makes the window follow new settings. Lock held.
func (q *Queue) rewindow(cfg dedup.Config, now int64) {
	q.dedups.Store(cfg.On)
	switch {
	case !cfg.On:
		q.window = nil
	case q.window == nil || !q.window.Configure(cfg, now):
		q.window = dedup.New(cfg)
	}
}
