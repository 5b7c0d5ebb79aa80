package trash

import (
	"cmp"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// Bin is the trash of one queue. The queue's lock guards it.
type Bin struct {
	account  *Account
	onLoss   LossFunc
	groups   []*group       // in ascending ID; none is empty
	recent   *group         // of the last Add; may be nil
	routine  [reasons]int64 // the disk space that counts toward the queue's bound
	batching bool           // see Batch
}

// group is an entry with its messages. Its Label is immutable.
type group struct {
	Label
	items       itemSet
	messages    int
	bytes       int64  // of the bodies
	overhead    int64  // of the records beyond their bodies; see Overhead
	unmeasured  bool   // overhead is partly a guess
	first, last uint32 // bounds of Item.At
	counted     Usage  // its part of the account
}

// groupMemory includes a share of the Bin, and the temporary memory of lists and evictions.
const groupMemory = 512

// LossFunc is called when messages have left an entry without being restored. entryLast is Entry.Last.
type LossFunc func(l *Label, entryLast int64, loss Loss)

// NewBin returns an empty bin.
func NewBin(a *Account, onLoss LossFunc) *Bin { return &Bin{account: a, onLoss: onLoss} }

// Empty reports whether the bin has no message. b may be nil.
func (b *Bin) Empty() bool { return b == nil || len(b.groups) == 0 }

// bounded reports whether the bound of each queue applies.
func (l *Label) bounded() bool { return l.Rank == Routine && l.Reason <= MaxLength }

func (g *group) entry() Entry {
	return Entry{
		Label: g.Label, Messages: g.messages, Bytes: g.bytes,
		First: int64(g.first) * 1000, Last: int64(g.last) * 1000,
	}
}

// recount follows each change of a group. It removes an empty one.
func (b *Bin) recount(g *group) {
	var now Usage
	if g.messages > 0 {
		now = Usage{1, int64(g.messages), g.bytes + g.overhead, groupMemory + g.items.memory()}
	} else {
		i, _ := b.index(g.ID)
		b.groups = slices.Delete(b.groups, i, i+1)
		b.recent = nil
	}
	was := &g.counted
	b.account.Add(Usage{now.Entries - was.Entries, now.Messages - was.Messages, now.Bytes - was.Bytes, now.Memory - was.Memory})
	if g.bounded() {
		b.routine[g.Reason] += now.Bytes - was.Bytes
	}
	g.counted = now
}

func (b *Bin) index(id uint64) (int, bool) {
	return slices.BinarySearchFunc(b.groups, id, func(g *group, id uint64) int { return cmp.Compare(g.ID, id) })
}

// Add adds a message, and returns the label of its entry. Without an ID, the message joins an entry
// with an equal label that began less than window seconds earlier.
func (b *Bin) Add(l *Label, it Item, o Overhead, window uint32) (_ *Label, created bool) {
	g := b.groupFor(l, it.At, window)
	created = g == nil
	if created {
		g = b.newGroup(*l, it.At)
	}
	if o.Guessed && !g.unmeasured {
		g.unmeasured = true
		b.account.unmeasured.Store(true)
	}
	b.recent = g
	g.items.add(it)
	g.count(it, o)
	g.first, g.last = min(g.first, it.At), max(g.last, it.At)
	b.recount(g)
	return &g.Label, created
}

// Continue is a faster Add for a message with the label and the time of the previous one. It returns
// nil if Add is needed. b may be nil.
func (b *Bin) Continue(l *Label, it Item, o Overhead) *Label {
	if b == nil {
		return nil
	}
	g := b.recent
	if g == nil || it.At != g.last || !g.has(l) || !g.items.hasRoom() || o.Guessed && !g.unmeasured {
		return nil
	}
	g.items.tail = append(g.items.tail, it)
	g.count(it, o)
	if b.batching {
		return &g.Label
	}
	bytes := int64(it.Size) + o.Bytes
	g.counted.Messages++
	g.counted.Bytes += bytes
	b.account.Add(Usage{Messages: 1, Bytes: bytes})
	if g.bounded() {
		b.routine[g.Reason] += bytes
	}
	return &g.Label
}

// Batch calls add, which adds messages to only one entry, and updates the shared account once for all
// of them. b may be nil.
func (b *Bin) Batch(add func()) {
	if b == nil {
		add()
		return
	}
	b.batching = true
	add()
	b.batching = false
	if b.recent != nil {
		b.recount(b.recent)
	}
}

func (b *Bin) groupFor(l *Label, at, window uint32) *group {
	if b.recent != nil && b.recent.accepts(l, at, window) {
		return b.recent
	}
	if i, found := b.index(l.ID); found {
		return b.groups[i]
	}
	const searched = 32 // more than there are automatic labels
	for _, g := range b.groups[max(len(b.groups)-searched, 0):] {
		if g.accepts(l, at, window) {
			return g
		}
	}
	return nil
}

func (g *group) accepts(l *Label, at, window uint32) bool {
	// The turns of two goroutines can have slightly different times, and the clock can step back.
	near := max(g.last, at)-min(g.first, at) < window
	return g.has(l) && (near || l.ID != 0)
}

func (g *group) has(l *Label) bool {
	if l.ID != 0 {
		return l.ID == g.ID
	}
	return l.Reason == g.Reason && l.Rank == g.Rank && l.NoDestination == g.NoDestination && l.By == g.By && l.Keep == g.Keep
}

func (b *Bin) newGroup(l Label, at uint32) *group {
	if g := b.recent; g != nil { // it is probably complete
		g.items.packTail()
		g.items.tail = nil
		b.recount(g)
	}
	if l.ID == 0 {
		l.ID = b.account.NewID()
	}
	b.account.Ledger.Used(l.ID)
	g := &group{Label: l, first: at, last: at}
	i, _ := b.index(l.ID)
	b.groups = slices.Insert(b.groups, i, g)
	return g
}

// Entries calls visit for each entry, oldest first. The source and KeptUntil are left to the caller.
// b may be nil.
func (b *Bin) Entries(visit func(Entry, Usage)) {
	if b == nil {
		return
	}
	for _, g := range b.groups {
		visit(g.entry(), g.counted)
	}
}

// Entry returns one of the Entries. b may be nil.
func (b *Bin) Entry(id uint64) (_ Entry, found bool) {
	if b == nil {
		return Entry{}, false
	}
	i, found := b.index(id)
	if !found {
		return Entry{}, false
	}
	return b.groups[i].entry(), true
}

// Trim enforces the bound of one queue and reason. It passes each evicted message to free.
func (b *Bin) Trim(reason Reason, limit int64, free func(Item)) {
	if reason == MaxLength {
		// A full queue drops as fast as it is filled, and a cluster writes a segment a second time
		// if it outlasts 64 MiB of traffic.
		limit /= 4
	}
	for b.routine[reason] > limit {
		oldest := slices.IndexFunc(b.groups, func(g *group) bool { return g.bounded() && g.Reason == reason })
		b.Evict(b.groups[oldest].ID, excess(b.routine[reason], limit), QueueBound, free)
	}
}

// Evict removes the oldest messages of an entry until they take that many bytes, but only about one
// block. It passes them to free and returns their disk space, which is 0 if the entry is gone.
func (b *Bin) Evict(id uint64, bytes int64, why Cause, free func(Item)) (freed int64) {
	i, found := b.index(id)
	if !found {
		return 0
	}
	g := b.groups[i]
	b.remove(g, between(0, g.items.stepEnd(0)), why, func(it Item) bool {
		if freed >= bytes {
			return false
		}
		freed += int64(it.Size) + g.meanOverhead()
		free(it)
		return true
	})
	return freed
}

func (b *Bin) remove(g *group, next selector, why Cause, take func(Item) bool) {
	loss := Loss{Why: why, First: math.MaxInt64}
	g.items.edit(next, func(it Item) uint64 {
		if !take(it) {
			return it.Pos
		}
		loss.Messages++
		loss.First = min(loss.First, int64(it.At)*1000)
		loss.Last = max(loss.Last, int64(it.At)*1000)
		g.overhead -= g.meanOverhead()
		g.messages--
		g.bytes -= int64(it.Size)
		return removed
	})
	if loss.Messages == 0 {
		return
	}
	b.recount(g)
	b.account.Count(why, loss.Messages)
	if why != Restored {
		b.onLoss(&g.Label, int64(g.last)*1000, loss)
	}
}

// Remove calls take for the messages with these ascending sequence numbers, and removes those for
// which it returns true. b may be nil.
func (b *Bin) Remove(seqs []uint64, why Cause, take func(Item) bool) {
	if b == nil || len(seqs) == 0 {
		return
	}
	next := listed(len(seqs), func(i int) uint64 { return seqs[i] })
	if first, last := seqs[0], seqs[len(seqs)-1]; last-first+1 == uint64(len(seqs)) {
		next = between(first, last)
	}
	for i := len(b.groups) - 1; i >= 0; i-- { // a group can go
		b.remove(b.groups[i], next, why, take)
	}
}

// Found is a message with the label of its entry.
type Found struct {
	Item
	*Label
}

// Next returns some messages that the filter selects, in ascending Seq from after on. They can be
// none. The next call continues at end, unless more is false. b may be nil.
func (b *Bin) Next(f *Filter, after uint64) (found []Found, end uint64, more bool) {
	if b == nil || after == math.MaxUint64 {
		return nil, after, false
	}
	var groups []*group
	end = math.MaxUint64
	for _, g := range b.groups {
		if e := g.entry(); f.Matches(&e) {
			groups = append(groups, g)
			end = min(end, g.items.stepEnd(after+1))
		}
	}
	if end == math.MaxUint64 {
		return nil, after, false
	}
	found = make([]Found, 0, blockItems)
	for _, g := range groups {
		g.items.edit(between(after+1, end), func(it Item) uint64 {
			if at := int64(it.At) * 1000; f.overlaps(at, at) {
				found = append(found, Found{it, &g.Label})
			}
			return it.Pos
		})
	}
	slices.SortFunc(found, func(a, b Found) int { return bySeq(a.Item, b.Item) })
	return found, end, true
}

// Find is queue.Queue.Find for the trash. It returns the marks of the messages that it has found, as
// those of the queue with that id. b may be nil.
func (b *Bin) Find(id uint64, moves []queue.Move, relocate bool) (marks []byte) {
	if b == nil {
		return nil
	}
	var w MarkWriter
	next := listed(len(moves), func(i int) uint64 { return moves[i].Seq })
	for _, g := range b.groups {
		g.items.edit(next, func(it Item) uint64 {
			e := it.Entry()
			matched := queue.Match(moves, &e, relocate)
			if matched {
				w.Add(id, Mark{&g.Label, it.Seq, it.Seq, it.At})
			}
			return e.Pos
		})
		b.recount(g)
	}
	return w.Flush()
}

// Snapshot is the content of a bin at one moment. It needs no lock.
type Snapshot []labelledBlocks

type labelledBlocks struct {
	label  *Label
	blocks []block
}

// Snapshot copies only the lists of blocks. b may be nil.
func (b *Bin) Snapshot() (s Snapshot) {
	if b == nil {
		return nil
	}
	for _, g := range b.groups {
		s = append(s, labelledBlocks{&g.Label, g.items.blocks()})
	}
	return s
}

// AppendBlocks appends the messages in the form of queue.AppendBlock.
func (s Snapshot) AppendBlocks(dst [][]byte) [][]byte {
	for _, g := range s {
		for i := range g.blocks {
			dst = append(dst, g.blocks[i].packed)
		}
	}
	return dst
}

// Marks calls visit with marks that cover all messages.
func (s Snapshot) Marks(visit func(Mark)) {
	var items []Item
	for _, g := range s {
		for _, b := range g.blocks {
			if b.at != 0 {
				visit(Mark{g.label, b.first, b.last, b.at})
				continue
			}
			items = b.appendItems(items[:0])
			for _, it := range items {
				visit(Mark{g.label, it.Seq, it.Seq, it.At})
			}
		}
	}
}
