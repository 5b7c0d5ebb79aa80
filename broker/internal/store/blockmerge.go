package store

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// maxUnsorted is the number of entries that are sorted at a time: 16 MiB.
const maxUnsorted = 1 << 18

// blockMerge sorts a queue's part of a checkpoint by Seq. That part has the unacked messages, then
// each priority, then the delayed messages by due time, so its blocks can overlap.
type blockMerge struct {
	work     *workspace
	blocks   []*block // each in ascending Seq
	unsorted []queue.Entry
}

func bySeq(a, b queue.Entry) int { return cmp.Compare(a.Seq, b.Seq) }

// addBlock takes ascending entries together with their packed form.
func (m *blockMerge) addBlock(packed []byte, entries []queue.Entry) {
	b := &block{first: entries[0].Seq, packed: packed, plain: true}
	for i := range entries {
		b.include(&entries[i])
	}
	m.blocks = append(m.blocks, b)
}

// addEntries takes entries in any order.
func (m *blockMerge) addEntries(entries []queue.Entry) {
	m.unsorted = append(m.unsorted, entries...)
	if len(m.unsorted) >= maxUnsorted {
		m.packUnsorted()
	}
}

func (m *blockMerge) packUnsorted() {
	slices.SortFunc(m.unsorted, bySeq)
	for part := range slices.Chunk(m.unsorted, queue.BlockEntries) {
		m.addBlock(m.work.pack(part), part)
	}
	m.unsorted = m.unsorted[:0]
}

// moveTo adds everything to s. A block that overlaps no other stays packed. The others are unpacked
// once, and only while the merge is within their range.
func (m *blockMerge) moveTo(s *entrySet) {
	m.packUnsorted()
	slices.SortFunc(m.blocks, func(a, b *block) int { return cmp.Compare(a.first, b.first) })
	var active cursorHeap
	for i, b := range m.blocks {
		m.blocks[i] = nil
		for active.Len() > 0 && active.cursors[0].seq < b.first {
			active.moveFirst(s)
		}
		overlaps := active.Len() > 0 || i+1 < len(m.blocks) && m.blocks[i+1].first <= b.last
		if overlaps || s.index.ceiling(b.first) != nil {
			active.open(b, m.work)
		} else {
			s.pushBlock(b)
		}
	}
	for active.Len() > 0 {
		active.moveFirst(s)
	}
	m.blocks = m.blocks[:0]
}

// cursor walks an unpacked block.
type cursor struct {
	seq     uint64 // of entries[next]
	next    int
	entries []queue.Entry
}

// cursorHeap implements heap.Interface, with the lowest Seq first.
type cursorHeap struct {
	cursors []*cursor
	spare   [][]queue.Entry // the buffers of finished cursors
}

func (h *cursorHeap) open(b *block, w *workspace) {
	var buffer []queue.Entry
	if n := len(h.spare); n > 0 {
		buffer, h.spare = h.spare[n-1], h.spare[:n-1]
	}
	heap.Push(h, &cursor{seq: b.first, entries: w.unpack(buffer, b.packed)})
}

func (h *cursorHeap) moveFirst(s *entrySet) {
	c := h.cursors[0]
	s.add(&c.entries[c.next], changePublish)
	c.next++
	if c.next == len(c.entries) {
		h.spare = append(h.spare, c.entries[:0])
		heap.Pop(h)
		return
	}
	c.seq = c.entries[c.next].Seq
	heap.Fix(h, 0)
}

func (h *cursorHeap) Len() int           { return len(h.cursors) }
func (h *cursorHeap) Less(a, b int) bool { return h.cursors[a].seq < h.cursors[b].seq }
func (h *cursorHeap) Swap(a, b int)      { h.cursors[a], h.cursors[b] = h.cursors[b], h.cursors[a] }
func (h *cursorHeap) Push(c any)         { h.cursors = append(h.cursors, c.(*cursor)) }

func (h *cursorHeap) Pop() any {
	last := h.cursors[len(h.cursors)-1]
	h.cursors = h.cursors[:len(h.cursors)-1]
	return last
}
