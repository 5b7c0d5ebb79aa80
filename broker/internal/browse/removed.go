package browse

import (
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// Removed lists messages in the trash, in place of the ready messages of the Source. They can come
// from several queues that have had the same name. In their places, Seq is the queue's id and Key is
// the sequence number.
type Removed interface {
	// After returns some of the messages that follow a place, all of one queue. It returns none only
	// at the end.
	After(queue.Place) (id uint64, entries []queue.Entry)
	// Live returns the id and the next sequence number of the queue that has the name now, or zeros.
	Live() (id, nextSeq uint64)
}

func (b *Browser) nextRemoved(from Cursor, list []Browsed) (_ []Browsed, more bool) {
	id, entries := b.Removed.After(from.place)
	list = slices.Grow(list, len(entries))
	for i := range entries {
		list = append(list, describe(&entries[i], StageReady, queue.Place{Seq: id, Key: entries[i].Seq}))
	}
	return list, len(entries) > 0
}

func (b *Browser) locateRemoved(m *Browsed) (pos uint64, present bool) {
	id, entries := b.Removed.After(queue.Place{Seq: m.place.Seq, Key: m.place.Key - 1})
	if len(entries) == 0 || id != m.place.Seq || entries[0].Seq != m.place.Key {
		return 0, false
	}
	return entries[0].Pos, true
}

// coverRemoved omits the messages that are newer than the selection. A restored message that fails
// again would otherwise keep its restore running.
func (b *Browser) coverRemoved(s Selection) {
	live, _ := b.Removed.Live()
	b.covers = func(m *Browsed) bool { return m.place.Seq != live || m.place.Key < s.end }
}
