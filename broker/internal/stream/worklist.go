package stream

import (
	"container/heap"
	"slices"
	"sync"
)

// The background work looks only at the streams in these lists, so an idle stream costs nothing.

// worklist is a FIFO queue in which a stream waits at most once.
type worklist struct {
	bit uint8 // of Log.listed

	mu   sync.Mutex // a leaf
	logs []*Log
}

// add requires l.mu.
func (w *worklist) add(l *Log) {
	if l.listed&w.bit != 0 {
		return
	}
	l.listed |= w.bit
	w.mu.Lock()
	w.logs = append(w.logs, l)
	w.mu.Unlock()
}

// take removes the first n streams, or all if there are fewer. The caller looks at their state
// afterwards, so it misses no change.
func (w *worklist) take(n int) []*Log {
	w.mu.Lock()
	n = min(n, len(w.logs))
	taken := slices.Clone(w.logs[:n])
	w.logs = slices.Delete(w.logs, 0, n) // keeps the capacity, so that add does not allocate
	w.mu.Unlock()
	for _, l := range taken {
		l.mu.Lock()
		l.listed &^= w.bit
		l.mu.Unlock()
	}
	return taken
}

func (w *worklist) len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.logs)
}

func (w *worklist) all() []*Log {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.logs)
}

// deadlines is a heap of the streams in which something expires with time. Set.sweeping guards it.
type deadlines []*Log

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].sweepAt < d[j].sweepAt }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].deadlineIndex, d[j].deadlineIndex = i, j
}

func (d *deadlines) Push(x any) {
	l := x.(*Log)
	l.deadlineIndex = len(*d)
	*d = append(*d, l)
}

func (d *deadlines) Pop() any {
	last := len(*d) - 1
	l := (*d)[last]
	*d = slices.Delete(*d, last, last+1)
	return l
}

// never is the deadline of a stream that is not in the heap.
const never = 0

// set replaces the deadline of a stream.
func (d *deadlines) set(l *Log, at int64) {
	if l.sweepAt == at {
		return
	}
	if l.sweepAt != never {
		heap.Remove(d, l.deadlineIndex)
	}
	l.sweepAt = at
	if at != never {
		heap.Push(d, l)
	}
}

// appendDue removes the streams whose deadline has come, and appends them to list.
func (d *deadlines) appendDue(list []*Log, now int64) []*Log {
	for len(*d) > 0 && (*d)[0].sweepAt <= now {
		l := (*d)[0]
		d.set(l, never)
		list = append(list, l)
	}
	return list
}
