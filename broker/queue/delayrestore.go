package queue

import "slices"

// Recovery supplies delayed messages in order of Seq, and their due times can be in any order.
// Inserting each batch into the blocks would repack all of them every time, so this is a merge sort.

// restoreBatch is the number of restored entries that are sorted at a time: 16 MiB.
const restoreBatch = 1 << 18

// restore adds a message that the journal holds.
func (d *delays) restore(e *Entry) {
	d.count(e, 1)
	d.incoming = append(d.incoming, *e)
	if len(d.incoming) == restoreBatch {
		d.packIncoming()
	}
}

func (d *delays) packIncoming() {
	slices.SortFunc(d.incoming, compareDue)
	var run []*dueBlock
	for part := range slices.Chunk(d.incoming, dueEntries) {
		run = append(run, packDue(part))
	}
	d.runs = append(d.runs, run)
	d.incoming = d.incoming[:0]
}

// restored follows the last call of restore.
func (d *delays) restored() {
	d.packIncoming()
	d.packFront()
	d.blocks = mergeRuns(append(d.runs, d.blocks))
	d.incoming, d.runs = nil, nil
}

// mergeRuns consumes at least one run, each in order of due time.
func mergeRuns(runs [][]*dueBlock) (merged []*dueBlock) {
	if len(runs) == 1 {
		return runs[0]
	}
	a := dueCursor{blocks: mergeRuns(runs[:len(runs)/2])}
	b := dueCursor{blocks: mergeRuns(runs[len(runs)/2:])}
	clear(runs)
	if precedes(a.blocks, b.blocks) { // the usual case of equal delays
		return append(a.blocks, b.blocks...)
	}
	entries := make([]Entry, 0, dueEntries)
	for x, y := a.next(), b.next(); x != nil || y != nil; {
		if y == nil || x != nil && earlier(x, y) {
			entries = append(entries, *x)
			x = a.next()
		} else {
			entries = append(entries, *y)
			y = b.next()
		}
		if len(entries) == dueEntries || x == nil && y == nil {
			merged = append(merged, packDue(entries))
			entries = entries[:0]
		}
	}
	return merged
}

// precedes reports whether all of run a is due before run b.
func precedes(a, b []*dueBlock) bool {
	if len(a) == 0 || len(b) == 0 {
		return true
	}
	last := a[len(a)-1].unpack(nil)
	return b[0].after(&last[len(last)-1])
}

// dueCursor walks a run and releases its blocks.
type dueCursor struct {
	blocks  []*dueBlock
	entries []Entry
	used    int
}

// next returns nil at the end. The entry is valid until the next call.
func (c *dueCursor) next() *Entry {
	if c.used == len(c.entries) {
		if len(c.blocks) == 0 {
			return nil
		}
		c.entries = c.blocks[0].unpack(c.entries[:0])
		c.used = 0
		c.blocks[0] = nil
		c.blocks = c.blocks[1:]
	}
	c.used++
	return &c.entries[c.used-1]
}
