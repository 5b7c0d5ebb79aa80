package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// browseRetained fills the empty list with the retained dead letters after a cursor. Retries reorder
// them every second, so a cursor is stable only in sequence order, which takes a full scan. The
// queue is locked for one batch at a time.
func (q *Queue) browseRetained(at Cursor, list []Browsed, cursors []Cursor) (_ []Browsed, _ []Cursor, more bool) {
	bySeq := func(m Browsed, seq uint64) int { return cmp.Compare(m.Seq, seq) }
	var entries []queue.Entry
	var scan queue.Place
	for scanning := true; scanning; entries = entries[:0] {
		q.mu.Lock()
		scanning = !q.deleted && q.sm.BrowseRetained(&scan, browseBatch, &entries)
		for i := range entries {
			e := &entries[i]
			index, duplicate := slices.BinarySearchFunc(list, e.Seq, bySeq)
			if duplicate || e.Seq <= at.place.Seq {
				continue
			}
			m := look(e)
			m.Stage, m.place = StageRetained, e.Place(false)
			m.place.Seq = e.Seq
			if list = slices.Insert(list, index, m); len(list) > browseBatch {
				list[browseBatch].release()
				list, more = list[:browseBatch], true
			}
		}
		q.mu.Unlock()
	}
	for i := range list {
		cursors = append(cursors, Cursor{StageRetained, list[i].place})
	}
	return list, cursors, more
}
