package queue

import (
	"iter"

	"github.com/firemq/firemq/broker/message"
)

// Loader supplies the messages of paged entries as they leave the queue.
type Loader interface {
	// Load returns the message of the head with a reference for the entry, or nil to keep the head
	// in its place. In that case it must undo the Reserve of c, which is nil for a Get. It must not
	// block or change the queue.
	Load(c *Consumer, head *Entry) *message.Message
}

// DropHead removes and returns a head whose message can never be loaded. The owner settles it.
func (q *Queue) DropHead() Entry {
	e := *q.head()
	q.pop(false)
	q.checkNow()
	return e
}

// Upcoming yields the head and the entries that follow it in the same list. A priority level has
// separate lists for new, requeued and formerly delayed messages. Entries are valid during the call.
// With groups, it follows their turns.
func (q *Queue) Upcoming() iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		if q.ready.n == 0 {
			return
		}
		if q.ready.groups != nil {
			q.ready.groups.upcoming(yield)
			return
		}
		l := &q.ready.plain
		if q.ready.levels != nil {
			l = q.ready.levels.all[q.ready.levels.of(q.head())]
		}
		if len(l.back) > 0 {
			l.back.ascend(yield)
			return
		}
		var scratch [chunkEntries]Entry
		f := l.front()
		for c := f.first; c != nil; c = c.next {
			entries := f.look(c, scratch[:])
			for i := range entries {
				if !yield(&entries[i]) {
					return
				}
			}
		}
	}
}

// ascend yields the entries by rank. Its cost depends on how many are taken, not on the heap's size.
func (h heap) ascend(yield func(*Entry) bool) {
	// The frontier has the children of the visited nodes, with their rank as Seq and their index as Pos.
	frontier := heap{{Seq: h[0].rank()}}
	for len(frontier) > 0 {
		i := int(frontier[0].Pos)
		frontier.pop()
		if !yield(&h[i]) {
			return
		}
		for child := 2*i + 1; child < min(2*i+3, len(h)); child++ {
			frontier.push(&Entry{Seq: h[child].rank(), Pos: uint64(child)})
		}
	}
}
