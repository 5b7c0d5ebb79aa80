package trash

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
)

// Mark says that the messages of a queue from First to Last are in the trash.
type Mark struct {
	*Label
	First, Last uint64
	At          uint32 // see Item
}

// StateItem is the type of the journal's state item for marks. Its fields are uvarints:
//
//	queue id, label ID, reason, rank*2 + NoDestination, Keep, length of By, and then the bytes of By
//	for each mark: its number of messages, First minus the previous Last, At minus the previous At
//	0
//
// The two differences are zigzag-encoded.
const StateItem = 10

// MarkWriter encodes state items, and joins adjacent marks. Its zero value is empty.
type MarkWriter struct {
	items   []byte
	queue   uint64
	pending Mark // its Label is nil unless an item is open
	written Mark // the last one of the open item
}

// Add adds a mark for the queue with the given id. The label must not change until Flush.
func (w *MarkWriter) Add(queue uint64, m Mark) {
	p := &w.pending
	if p.Last+1 == m.First && p.At == m.At && p.Label == m.Label && w.queue == queue {
		p.Last = m.Last
		return
	}
	w.begin(queue, m)
}

func (w *MarkWriter) begin(queue uint64, m Mark) {
	if w.pending.Label != m.Label || w.queue != queue {
		w.endItem()
		flags := uint64(m.Rank) << 1
		if m.NoDestination {
			flags |= 1
		}
		w.items = uvarint.Append(w.items, StateItem, queue, m.ID, uint64(m.Reason), flags, uint64(m.Keep), uint64(len(m.By)))
		w.items = append(w.items, m.By...)
		w.queue = queue
	} else {
		w.writePending()
	}
	w.pending = m
}

func (w *MarkWriter) writePending() {
	m := w.pending
	w.items = binary.AppendUvarint(w.items, m.Last-m.First+1)
	w.items = binary.AppendVarint(w.items, int64(m.First-w.written.Last))
	w.items = binary.AppendVarint(w.items, int64(m.At)-int64(w.written.At))
	w.written = m
}

func (w *MarkWriter) endItem() {
	if w.pending.Label != nil {
		w.writePending()
		w.items = append(w.items, 0)
		w.pending, w.written = Mark{}, Mark{}
	}
}

// Len returns about the size of the items. It is 0 only without any.
func (w *MarkWriter) Len() int { return len(w.items) }

// Flush returns the items and empties the writer. The result is valid until the next Add.
func (w *MarkWriter) Flush() []byte {
	const maxReused = 16 << 10
	w.endItem()
	items := w.items
	w.items = items[:0]
	if cap(items) > maxReused {
		w.items = nil
	}
	return items
}

// Marks collects the marks of one queue during a replay.
type Marks struct {
	list   []Mark
	labels map[Label]*Label
}

// Read decodes the rest of a state item after its queue id, and also passes each mark to visit.
func (ms *Marks) Read(in *uvarint.Reader, visit func(Mark)) {
	id, reason, flags, keep, length := in.Next(), in.Next(), in.Next(), in.Next(), in.Next()
	if id == 0 || reason == 0 || reason >= uint64(reasons) || flags>>1 >= uint64(ranks) || length > uint64(len(in.Rest)) {
		in.Malformed = true
		return
	}
	m := Mark{Label: ms.intern(Label{id, Reason(reason), Rank(flags >> 1), flags&1 == 1, string(in.Rest[:length]), int64(keep)})}
	in.Rest = in.Rest[length:]
	difference := func() uint64 {
		n := in.Next()
		return n>>1 ^ -(n & 1)
	}
	for count := in.Next(); count > 0; count = in.Next() {
		m.First = m.Last + difference()
		m.Last = m.First + count - 1
		m.At += uint32(difference())
		if in.Malformed || m.First == 0 || m.Last < m.First {
			in.Malformed = true
			return
		}
		ms.add(m)
		visit(m)
	}
}

func (ms *Marks) intern(l Label) *Label {
	if ms.labels == nil {
		ms.labels = map[Label]*Label{}
	}
	if ms.labels[l] == nil {
		ms.labels[l] = new(l)
	}
	return ms.labels[l]
}

func (ms *Marks) add(m Mark) {
	if n := len(ms.list); n > 0 {
		if p := &ms.list[n-1]; p.Label == m.Label && p.At == m.At && p.Last+1 == m.First {
			p.Last = m.Last
			return
		}
	}
	ms.list = append(ms.list, m)
}

// Cursor returns a cursor before all marks.
func (ms *Marks) Cursor() MarkCursor {
	slices.SortFunc(ms.list, func(a, b Mark) int { return cmp.Compare(a.First, b.First) })
	return ms.list
}

// MarkCursor finds the marks of ascending sequence numbers.
type MarkCursor []Mark

// Within returns a mark that covers a message from first to last, or nil. first must never decrease.
func (c *MarkCursor) Within(first, last uint64) *Mark {
	for len(*c) > 0 && (*c)[0].Last < first {
		*c = (*c)[1:]
	}
	if len(*c) == 0 || (*c)[0].First > last {
		return nil
	}
	return &(*c)[0]
}
