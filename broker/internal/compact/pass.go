package compact

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
)

// These errors end the reading of a segment early.
var (
	errTableFull = errors.New("the key table is full")
	errChanges   = errors.New("the segment changes")
)

// pass is one run over the segments of a plan.
type pass struct {
	c        *Compactor
	plan     *stream.Plan
	throttle throttle
	sieve    transcode.Sieve

	keys    *keyTable
	reached uint64 // keys has all messages from plan.Clean to this offset; later ones stay unchanged
	began   int64  // Unix ms

	skipped      []bool // by segment: it is damaged or has expired
	firstDamaged int    // index of a segment, or their number
	damage       error

	// remaining has the producers whose current transaction has a record that stays.
	remaining map[int64]bool
	verdict   verdict
}

func newPass(c *Compactor, plan *stream.Plan, throttled bool) *pass {
	// Both scans of a pass must see the same keys.
	addresses := sync.OnceValue(func() *transcode.Addresses { return c.o.Addresses(plan.VHost, plan.Name) })
	return &pass{
		c: c, plan: plan, began: c.o.Now(), remaining: map[int64]bool{},
		throttle: throttle{quit: c.quit, enabled: throttled, resumed: time.Now()},
		sieve:    transcode.Sieve{Source: &transcode.Source{Log: plan.Log, Name: plan.Name, Codecs: c.o.Codecs, Addresses: addresses}},
		skipped:  make([]bool, len(plan.Segments)), firstDamaged: len(plan.Segments),
	}
}

func (p *pass) run() stream.Outcome {
	all := p.plan.Segments
	if len(all) == 0 {
		return stream.Outcome{}
	}
	p.reached = all[len(all)-1].End
	from := min(max(p.plan.Clean, p.plan.Start, all[0].First), p.reached)
	p.keys = newKeyTable(from, p.reached-from, p.c.o.TableBytes())
	defer p.keys.free()
	err := p.readKeys(from)
	for i := 0; err == nil && p.covers(i); {
		i, err = p.compactFrom(i)
	}
	return stream.Outcome{Reached: p.reached, Damage: p.damage, Failure: err}
}

// covers reports whether segment i has offsets that the pass deals with.
func (p *pass) covers(i int) bool {
	all := p.plan.Segments
	return i < len(all) && (all[i].First < p.reached || all[i].End <= p.reached)
}

// skip leaves segment i out of the pass if err says that it is damaged or gone. It returns any other
// error.
func (p *pass) skip(i int, err error) error {
	d, damaged := errors.AsType[*stream.Damage](err)
	if !damaged && err != stream.ErrExpired {
		return err
	}
	p.skipped[i] = true
	if damaged && i < p.firstDamaged {
		p.firstDamaged = i
		p.damage = fmt.Errorf("%s at position %d of %s", d.Reason, d.Offset, d.File)
	}
	return nil
}

// paced wraps a visitor of chunks with the throttle and the statistics.
func (p *pass) paced(visit func(*stream.Chunk) error) func(*stream.Chunk) error {
	return func(c *stream.Chunk) error {
		p.c.read.Add(uint64(len(c.Data)))
		if err := p.throttle.pause(); err != nil || c.Records == 0 {
			return err
		}
		return visit(c)
	}
}

// readKeys fills the table from an offset on. If it becomes full, that lowers p.reached.
func (p *pass) readKeys(from uint64) error {
	all, full := p.plan.Segments, false
	add := func(m *transcode.Keyed) {
		p.throttle.step()
		if full || m.Offset < from || m.Key == nil || m.Aborted {
			return
		}
		if !p.keys.put(m.Key, m.Offset) {
			full, p.reached = true, m.Offset
		}
	}
	visit := p.paced(func(c *stream.Chunk) error {
		if c.End() > from {
			p.sieve.Scan(c, add)
		}
		if full {
			return errTableFull
		}
		return nil
	})
	for i := 0; i < len(all) && !full; i++ {
		if all[i].End <= from {
			continue
		}
		err := p.skip(i, p.plan.Read(i, visit))
		if err != nil && err != errTableFull {
			return err
		}
	}
	return nil
}

// compactFrom deals with segment i and those that it merges with. It returns the index at which to
// continue. That is i again if one of them had to be skipped.
func (p *pass) compactFrom(i int) (next int, err error) {
	if p.skipped[i] {
		return i + 1, nil
	}
	before := maps.Clone(p.remaining)
	if !p.merges(i, i+1, p.plan.Segments[i].Size) {
		err := p.plan.Read(i, p.paced(func(c *stream.Chunk) error {
			if p.judge(i, c).changes() {
				return errChanges
			}
			return nil
		}))
		if err != errChanges {
			return i + 1, p.skip(i, err)
		}
		p.remaining = maps.Clone(before)
	}
	last, err := p.rewrite(i)
	if err == nil {
		return last + 1, nil
	}
	p.remaining = before
	return i, p.skip(last, err)
}

// merges reports whether a replacement of a size, which starts with segment from, takes segment i.
// When the disk is full, each segment is replaced alone, which frees space sooner.
func (p *pass) merges(from, i int, size int64) bool {
	return size < p.plan.MergeBytes && p.covers(i) && !p.skipped[i] && p.plan.CanMerge(from, i) && !p.plan.OutOfSpace
}

// rewrite replaces segment from and its successors up to last. An error concerns the segment last.
func (p *pass) rewrite(from int) (last int, err error) {
	out := p.plan.Replace(from, p.spend)
	defer out.Discard()
	emit := func(part *stream.Chunk) error { return out.Append(part, p.verdict.marks) }
	visit := p.paced(func(c *stream.Chunk) error {
		v := p.judge(last, c)
		if v.removed.size == 0 {
			return emit(c)
		}
		return p.sieve.Filter(c, &v.removed, emit)
	})
	for last = from; ; last++ {
		if err := out.Include(visit); err != nil {
			return last, err
		}
		if !p.merges(from, last+1, out.Size()) {
			break
		}
	}
	removed, err := out.Commit()
	if err != nil {
		return from, err
	}
	p.c.removed.Add(removed)
	return last, nil
}

func (p *pass) spend(bytes int64) bool {
	granted := p.c.o.Spend(bytes)
	if granted {
		p.c.written.Add(uint64(bytes))
	}
	return granted
}

// verdict is what becomes of one chunk.
type verdict struct {
	removed offsetSet
	marks   []stream.Mark // of the messages that stay
	added   bool          // one of the marks is new

	stored   []stream.Mark // the chunk's marks
	position int           // in stored
	adjacent bool          // the last of marks can be extended over further offsets
	now      int64         // Unix ms for new marks; 0: none may be added
}

func (v *verdict) changes() bool { return v.removed.size > 0 || v.added }

// judge decides about the messages of a chunk of segment i. Chunks must be judged in order.
func (p *pass) judge(i int, c *stream.Chunk) *verdict {
	v := &p.verdict
	*v = verdict{removed: v.removed, marks: v.marks[:0], stored: c.Marks(v.stored[:0])}
	v.removed.reset(c.First)
	if !p.plan.Partial && i < p.firstDamaged {
		v.now = max(p.c.o.Now(), 1)
	}
	p.sieve.Scan(c, func(m *transcode.Keyed) {
		p.throttle.step()
		switch {
		case !p.keeps(m):
			v.removed.add(m.Offset)
		case m.Transactional && !m.Marker:
			p.remaining[m.Producer] = true
		}
		if m.Marker {
			delete(p.remaining, m.Producer)
		}
	})
	return v
}

// keeps decides about one message, and carries over or adds its mark if it stays.
func (p *pass) keeps(m *transcode.Keyed) bool {
	v := &p.verdict
	fixed := m.Offset >= p.reached || m.Offset+1 == p.plan.Stable
	obsolete := m.Aborted || m.Offset < p.plan.Start || m.Key != nil && p.keys.supersedes(m.Key, m.Offset)
	if obsolete && !fixed {
		return false
	}
	if !m.Marker && (!m.Tombstone || m.Key == nil) {
		return true
	}
	since := v.storedMark(m.Offset)
	if since > 0 && !fixed && p.began-since >= p.plan.DeleteRetention {
		return false
	}
	needed := m.Offset >= p.reached || m.Aborted || m.Marker && p.remaining[m.Producer]
	if since == 0 && !needed {
		since = v.now
		v.added = v.added || since > 0
	}
	v.mark(m.Offset, since)
	return true
}

// storedMark returns the time of the mark at an offset, or 0. Offsets must rise from call to call.
func (v *verdict) storedMark(offset uint64) int64 {
	for v.position < len(v.stored) && v.stored[v.position].End <= offset {
		v.position++
	}
	if v.position == len(v.stored) || v.stored[v.position].First > offset {
		return 0
	}
	return v.stored[v.position].Since
}

// mark records the time of a tombstone or marker that stays. 0 keeps it out of all ranges.
func (v *verdict) mark(offset uint64, since int64) {
	switch last := len(v.marks) - 1; {
	case since == 0:
	case v.adjacent && v.marks[last].Since == since:
		v.marks[last].End = offset + 1
	default:
		v.marks = append(v.marks, stream.Mark{First: offset, End: offset + 1, Since: since})
	}
	v.adjacent = since > 0
}
