package store

import (
	"math/bits"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
)

// A change takes 5 to about 30 bytes. Above both of these limits, all blocks are folded early. That
// bounds the changes to about 8 bytes per entry, and unpacks at most four entries per change.
const (
	minPendingLimit = 1 << 19
	pendingPerBlock = queue.BlockEntries / 4
)

// workspace folds changes into blocks. All entry sets of a replay share it, so that its buffers and
// limits do not multiply with the queues.
type workspace struct {
	free         func(pos Position, size uint32) // releases an entry's record
	pendingLimit int                             // minPendingLimit, except in tests

	blocks   int // in all sets
	pending  int // the sum of block.pending
	unpacked int // entries so far: the measure of a replay's work

	entries []queue.Entry // of the current block, followed by those that its changes add
	slots   []slot        // in ascending Seq
	folded  []queue.Entry
	packed  []byte
}

// slot is an index in workspace.entries. It is small, because each insertion moves half of the slots.
type slot uint16

const _ = slot(queue.BlockEntries + maxChanges)

func (w *workspace) overLimit() bool {
	return w.pending > max(w.pendingLimit, w.blocks*pendingPerBlock)
}

func (w *workspace) pack(entries []queue.Entry) []byte {
	w.packed = queue.AppendBlock(w.packed[:0], entries)
	return slices.Clone(w.packed)
}

func (w *workspace) unpack(dst []queue.Entry, packed []byte) []queue.Entry {
	entries := unpack(dst, packed)
	w.unpacked += len(entries) - len(dst)
	return entries
}

func unpack(dst []queue.Entry, packed []byte) []queue.Entry {
	entries, _, err := queue.DecodeBlock(dst, packed)
	if err != nil {
		panic("BUG: store: cannot unpack a block that was already validated")
	}
	return entries
}

// messages unpacks a block that has no changes. The result is valid until the next use of w.
func (w *workspace) messages(b *block) []queue.Entry {
	w.entries = w.unpack(w.entries[:0], b.packed)
	return slices.DeleteFunc(w.entries, func(e queue.Entry) bool { return !hasMessage(&e) })
}

// appendPublished encodes the fields that a publish record gives an entry. The large ones have a
// fixed width, which is faster.
func appendPublished(dst []byte, e *queue.Entry) []byte {
	dst = le.AppendUint64(dst, e.Seq)
	dst = le.AppendUint64(dst, e.Pos)
	dst = le.AppendUint32(dst, e.Size)
	dst = append(dst, e.Priority, e.Grade)
	return uvarint.Append(dst, uint64(e.Expiry), uint64(e.Due), e.Group)
}

func readPublished(in *uvarint.Reader, e *queue.Entry) {
	b := in.Rest
	e.Seq, e.Pos, e.Size = le.Uint64(b), le.Uint64(b[8:]), le.Uint32(b[16:])
	e.Priority, e.Grade, e.Journaled = b[20], b[21], true
	in.Rest = b[22:]
	e.Expiry = int64(in.Next())
	e.Due = int64(in.Next())
	e.Group = in.Next()
}

// applyChanges returns what the changes make of w.entries.
func (w *workspace) applyChanges(changes []byte, quorum bool) []queue.Entry {
	w.slots = w.slots[:0]
	for i := range w.entries {
		w.slots = append(w.slots, slot(i))
	}
	for in := (uvarint.Reader{Rest: changes}); len(in.Rest) > 0; {
		switch kind := in.Next(); kind {
		case changeSettle:
			first := in.Next()
			w.applySettle(first, first+in.Next())
		case changeState:
			seq := in.Next()
			w.applyState(seq, readMessageState(&in, stateJoined))
		default:
			w.entries = append(w.entries, queue.Entry{})
			readPublished(&in, &w.entries[len(w.entries)-1])
			w.applyRecord(slot(len(w.entries)-1), kind, quorum)
		}
	}
	w.folded = w.folded[:0]
	for _, s := range w.slots {
		w.folded = append(w.folded, w.entries[s])
	}
	return w.folded
}

func (w *workspace) seqAt(i int) uint64 { return w.entries[w.slots[i]].Seq }

// find returns the index of the first slot at or after seq. It bisects with arithmetic, because the
// processor would mispredict half of the branches.
func (w *workspace) find(seq uint64) (i int, found bool) {
	for n := len(w.slots); n > 0; n /= 2 {
		_, below := bits.Sub64(w.seqAt(i+n/2), seq, 0)
		i += (n - n/2) & -int(below)
	}
	return i, i < len(w.slots) && w.seqAt(i) == seq
}

func (w *workspace) applySettle(first, last uint64) {
	start, _ := w.find(first)
	end := start
	for ; end < len(w.slots) && w.seqAt(end) <= last; end++ {
		if e := &w.entries[w.slots[end]]; hasMessage(e) {
			w.free(e.Pos, e.Size)
		}
	}
	w.slots = slices.Delete(w.slots, start, end)
}

func (w *workspace) applyState(seq uint64, s queue.State) {
	i, found := w.find(seq)
	if !found {
		w.slots = slices.Insert(w.slots, i, slot(len(w.entries)))
		w.entries = append(w.entries, placeholder(seq))
	}
	w.entries[w.slots[i]].Apply(s)
}

// applyRecord takes the index of an entry that is not in w.slots yet.
func (w *workspace) applyRecord(index slot, kind uint64, quorum bool) {
	e := &w.entries[index]
	i, found := w.find(e.Seq)
	known := found && hasMessage(&w.entries[w.slots[i]])
	switch {
	case known && kind == changePublish, !known && kind == changeReplace:
		w.free(e.Pos, e.Size)
	case !found:
		w.slots = slices.Insert(w.slots, i, index)
	default:
		old := &w.entries[w.slots[i]]
		if s := old.State(); needsRecord(s, quorum) {
			e.Apply(s)
		}
		if known {
			w.free(old.Pos, old.Size)
		}
		w.slots[i] = index
	}
}
