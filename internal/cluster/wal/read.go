package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/vfs"
)

// ErrDamaged reports that the log may have lost a synced entry or vote.
var ErrDamaged = errors.New("the Raft log is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Base is the last entry of the state that a log continues.
type Base struct{ Index, Term uint64 }

// Content is the part of a log that follows a Base.
type Content struct {
	Hard    *pb.HardState
	Entries []*pb.Entry
	// Torn describes an incomplete last write, which was never acknowledged. It is usually empty.
	Torn string

	base    Base
	last    uint64   // index of the last entry read, even if the base supersedes it
	legacy  bool     // see legacy.go
	unused  []uint64 // numbers of the segments that the base supersedes
	headers []header // of the other segments
	end     int      // of the records in the last segment
	// unproven is the last complete batch, unless the mark shows that it was synced.
	unproven []byte

	previous Base // the last entry read, even in an incomplete batch
	suspects []*pb.Entry
}

// Found returns the entries, and marks those that Options.KeepSuspects has accepted.
func (c *Content) Found() []Found {
	found := make([]Found, len(c.Entries))
	for i, e := range c.Entries {
		found[i] = Found{Entry: e, Suspect: slices.Contains(c.suspects, e)}
	}
	return found
}

func (c *Content) lastIndex() uint64 { return c.base.Index + uint64(len(c.Entries)) }

// add applies an entry record, which replaces all entries from its index on.
func (c *Content) add(e *pb.Entry) error {
	// An entry of an older term cannot follow the base, and neither can its successors.
	followsDropped := e.GetIndex() > c.lastIndex()+1 && e.GetIndex() <= c.last+1
	c.last = e.GetIndex()
	if e.GetIndex() <= c.base.Index || e.GetTerm() < c.base.Term || followsDropped {
		c.Entries = nil
		return nil
	}
	if e.GetIndex() > c.lastIndex()+1 {
		return damaged("entries %d to %d are missing", c.lastIndex()+1, e.GetIndex()-1)
	}
	c.Entries = append(c.Entries[:e.GetIndex()-c.base.Index-1], e)
	return nil
}

// Read decodes a log without changing it. With ErrDamaged, it returns what precedes the damage.
func Read(o Options, base Base) (*Content, error) {
	c := &Content{Hard: &pb.HardState{}, base: base, previous: base}
	names, err := o.FS.List(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}
	c.legacy = !slices.Contains(names, markFile) && slices.ContainsFunc(names, isLegacy)
	if c.legacy {
		err = c.readLegacy(o, names)
	} else {
		err = c.readSegments(o, segmentNumbers(names))
	}
	if err == nil && c.Hard.GetCommit() > c.lastIndex() {
		err = damaged("it ends at entry %d, but entry %d is committed", c.lastIndex(), c.Hard.GetCommit())
	}
	return c, err
}

func segmentNumbers(names []string) (numbers []uint64) {
	for _, name := range names {
		var h header
		if _, err := fmt.Sscanf(name, segmentName, &h.number); err == nil && name == h.name() {
			numbers = append(numbers, h.number)
		}
	}
	return numbers
}

func (o Options) path(name string) string { return filepath.Join(o.Dir, name) }

func (o Options) segmentPath(number uint64) string { return o.path(fmt.Sprintf(segmentName, number)) }

// readFile returns up to limit bytes of a file. A missing file is damage, unlike an unreadable one.
func (o Options) readFile(path string, limit int64) ([]byte, error) {
	f, err := o.FS.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damaged("%s is missing", path)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(size, limit))
	return b, vfs.ReadFull(f, b, 0)
}

func (c *Content) readSegments(o Options, numbers []uint64) error {
	if err := c.readHeaders(o, numbers); err != nil {
		return err
	}
	var lastBatch []byte
	for i := range c.headers {
		batch, err := c.readSegment(o, i)
		if err != nil {
			return err
		}
		lastBatch = batch
	}
	b, err := o.readFile(o.path(markFile), markSize)
	if err != nil {
		return err
	}
	synced, ok := parseMark(b)
	switch last := c.headers[len(c.headers)-1].number; {
	case !ok:
		return damaged("%s has a wrong checksum", o.path(markFile))
	case synced.segment > last:
		return damaged("%s is missing", o.segmentPath(synced.segment))
	case synced.segment == last && synced.end > c.end:
		return damaged("%s is intact up to offset %d, but was synced up to offset %d", o.segmentPath(last), c.end, synced.end)
	case synced.segment < last || synced.end < c.end:
		c.unproven = slices.Clone(lastBatch)
	}
	return nil
}

// readHeaders goes back from the newest segment to the one with the entry after the base.
func (c *Content) readHeaders(o Options, numbers []uint64) error {
	if len(numbers) == 0 {
		return damaged("%s has no segments", o.Dir)
	}
	number := numbers[len(numbers)-1]
	for ; ; number-- {
		b, err := o.readFile(o.segmentPath(number), headerSize)
		if err != nil {
			return err
		}
		h, ok := parseHeader(b, number)
		if !ok {
			return damaged("%s has an invalid header", o.segmentPath(number))
		}
		if h.base > c.base.Index {
			return damaged("it continues entry %d, but the state file ends at entry %d", h.base, c.base.Index)
		}
		c.headers = slices.Insert(c.headers, 0, h)
		if h.first <= c.base.Index+1 {
			break
		}
	}
	c.unused = numbers[:slices.Index(numbers, number)]
	return nil
}

// readSegment adds the complete batches of the segment c.headers[i], and returns the last one.
func (c *Content) readSegment(o Options, i int) (lastBatch []byte, _ error) {
	h, path := &c.headers[i], o.segmentPath(c.headers[i].number)
	file, err := o.readFile(path, math.MaxUint32)
	if err != nil {
		return nil, err
	}
	stored := file
	if o.Restore != nil { // it changes file
		stored = slices.Clone(file)
	}
	isLast, want := i == len(c.headers)-1, len(file)
	if !isLast {
		want = c.headers[i+1].prevEnd
	}
	if h.first > max(c.last, c.base.Index)+1 {
		return nil, damaged("the entries before %s are missing", path)
	}
	if h.first <= c.lastIndex() {
		c.Entries = c.Entries[:max(h.first, c.base.Index+1)-c.base.Index-1]
	}
	c.Hard, c.last, c.end = h.hard, h.first-1, headerSize
	var batch []*pb.Entry
	for pos := c.end; pos < want; {
		r, ok := h.recordAt(file, pos)
		if !ok && o.Restore != nil {
			if r, ok = h.supersedingRecord(file[:min(want, len(file))], pos, c.base.Index+1); ok {
				c.end, batch = r.batch, nil
			} else {
				r, ok = h.restoreAt(file, pos, o.Restore)
			}
		}
		if !ok && o.KeepSuspects && (!isLast || h.hasBatchAfter(file, c.end)) { // otherwise it may be torn
			r, ok = h.suspectAt(file, pos, c.previous)
		}
		if !ok || r.batch != c.end {
			break
		}
		pos = r.next
		if r.kind == kindEntry {
			batch = append(batch, parseEntry(r.body))
			c.previous = r.entry()
			if r.suspect {
				c.suspects = append(c.suspects, batch[len(batch)-1])
			}
			continue
		}
		for _, e := range batch {
			if err := c.add(e); err != nil {
				return nil, err
			}
		}
		lastBatch = stored[c.end:pos]
		c.Hard, c.end, batch = parseHard(r.body), pos, nil
	}
	if isLast {
		return lastBatch, c.checkTail(h, file, path)
	}
	if c.end != want {
		return nil, damaged("%s is intact up to offset %d, but was synced up to offset %d", path, c.end, want)
	}
	return lastBatch, nil
}

// checkTail examines the bytes after the last complete batch. A batch is written only when the one
// before it is synced, so a record of a later batch proves damage. This holds even if a power
// failure has left the mark behind.
func (c *Content) checkTail(h *header, file []byte, path string) error {
	for pos := c.end; pos+recordHead <= len(file); pos += alignment {
		if order.Uint32(file[pos+8:]) != h.tag() {
			continue
		}
		if r, ok := h.recordAt(file, pos); ok && r.batch > c.end {
			return damaged("%s has an invalid record after offset %d, and intact records from offset %d on", path, c.end, r.batch)
		}
		if c.Torn == "" {
			c.Torn = fmt.Sprintf("%s at offset %d", path, c.end)
		}
	}
	return nil
}
