package stream

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/pool"
)

// readAhead is the smallest read, so that small chunks share a system call.
const readAhead = 64 << 10

// Chunk is a verified chunk. Its slices are valid until the next read, unless Buf is retained.
type Chunk struct {
	Header
	Data    []byte
	Buf     *pool.Buf // holds Data
	trailer []byte
	filters []byte // the whole trailer of a chunk in memory
}

// FilterValue returns the filter value of an entry, or nil. Ask for each entry once, in order.
func (c *Chunk) FilterValue(entry int) []byte {
	if tag, name, index, rest := cutField(c.trailer); tag == filterValue && index == uint64(entry) {
		c.trailer = rest
		return name
	}
	return nil
}

func (c *Chunk) hasField(wanted Tag) bool {
	tag, _, _, rest := cutField(c.trailer)
	for tag != 0 && tag != wanted {
		tag, _, _, rest = cutField(rest)
	}
	return tag != 0
}

// Reset empties a chunk that exists only in memory, and keeps its capacity.
func (c *Chunk) Reset(h Header) {
	c.Header, c.Data, c.filters = h, c.Data[:0], c.filters[:0]
	c.trailer = nil
}

// AppendRouted is Log.AppendRouted for a chunk after Reset. It does not update the checksum.
func (c *Chunk) AppendRouted(head, content []byte, filter string) {
	c.Data = binary.BigEndian.AppendUint32(c.Data, uint32(len(head)+len(content)))
	c.Data = append(append(c.Data, head...), content...)
	if filter != "" {
		c.filters = appendField(c.filters, filterValue, filter, uint64(c.Entries))
		c.trailer = c.filters
	}
	c.Entries++
	c.Records++
}

// Full reports whether a chunk in memory has reached the limits of a stored one.
func (c *Chunk) Full() bool { return c.Entries >= maxChunkEntries || len(c.Data) >= maxChunkBytes }

// readSlot permits one read at a time, and keeps its last file open until the next sweep.
type readSlot struct {
	path string
	file vfs.File
}

func (r *readSlot) read(fs vfs.FS, path string, p []byte, pos int64) (err error) {
	if r.path != path {
		r.close()
		if r.file, err = fs.Open(path); err != nil {
			return err
		}
		r.path = path
	}
	if err = vfs.ReadFull(r.file, p, pos); err != nil {
		r.close()
	}
	return err
}

func (r *readSlot) close() {
	if r.path != "" {
		r.file.Close()
		*r = readSlot{}
	}
}

// closeFiles waits for running reads and closes their files. Calls must not overlap.
func (s *Set) closeFiles() {
	var slots [maxReaders]readSlot
	for i := range slots {
		slots[i] = <-s.readers
		slots[i].close()
	}
	for _, slot := range slots {
		s.readers <- slot
	}
}

// scanner reads the chunks of one segment through a buffer.
type scanner struct {
	log *Log
	segment
	buf   *pool.Buf
	start int64  // file position of buf
	file  string // caches path
	coldReads
}

// moveTo selects the part of a segment that precedes the address limit.
func (s *scanner) moveTo(g segment, limit int64) {
	if !g.sameFile(&s.segment) {
		s.file = ""
		s.headerSearch, s.chunkSearch = search{}, search{}
	}
	if !g.offloaded {
		s.closeCursor()
	}
	s.segment = g
	s.size = g.below(limit)
}

func (s *scanner) path() string {
	if s.file == "" {
		s.file = s.log.path(&s.segment)
	}
	return s.file
}

func (s *scanner) release() {
	if s.buf != nil {
		s.buf.Release()
		s.buf = nil
	}
}

// read returns at least n bytes from pos on. They must be within the segment.
func (s *scanner) read(pos, n int64) ([]byte, error) {
	if s.buf != nil && pos >= s.start && pos+n <= s.start+int64(len(s.buf.B)) {
		return s.buf.B[pos-s.start:], nil
	}
	s.release()
	s.start = pos
	// Including the next header lets the next read have the exact size of its chunk.
	size := min(max(n+headerSize, readAhead), s.size-pos)
	var err error
	if !s.offloaded {
		err = s.readLocal(pos, size)
		s.offloaded = err != nil && s.log.isOffloaded(&s.segment) // since moveTo
	}
	if s.offloaded {
		err = s.readCold(pos, n, size)
	}
	if err != nil {
		return nil, err
	}
	return s.buf.B, nil
}

func (s *scanner) readLocal(pos, size int64) error {
	set := s.log.set
	slot := <-set.readers
	defer func() { set.readers <- slot }()
	s.buf = pool.Get(int(size), pool.Messages)
	inFile, err := s.log.readBuffered(s.buf.B, &s.segment, pos)
	if inFile > 0 && err == nil {
		err = slot.read(set.o.FS, s.path(), s.buf.B[:inFile], pos)
	}
	if err != nil {
		s.release()
	}
	return err
}

// findHeader returns the first valid header at or after from. Without one it returns s.size.
func (s *scanner) findHeader(from int64) (int64, Header, error) {
	for pos := s.headerSearch.resume(from); pos+headerSize <= s.size; {
		b, err := s.read(pos, headerSize)
		if err != nil {
			s.headerSearch.interrupt(from, pos, err)
			return 0, Header{}, err
		}
		if h, ok := parseHeader(b, s.salt, pos); ok && pos+h.size() <= s.size {
			return pos, h, nil
		}
		if i := bytes.Index(b[1:], []byte(magic)); i >= 0 {
			pos += int64(i) + 1
		} else {
			pos += int64(len(b) - len(magic) + 1)
		}
	}
	return s.size, Header{}, nil
}

// findChunk reads the first intact chunk at or after from, and returns its position or s.size.
func (s *scanner) findChunk(from int64, c *Chunk) (int64, error) {
	for pos := s.chunkSearch.resume(from); ; pos += c.size() {
		at, h, err := s.findHeader(pos)
		c.Header = h
		if err != nil || at == s.size {
			s.chunkSearch.interrupt(from, pos, err)
			return at, err
		}
		pos = at
		b, err := s.read(pos, c.size())
		if err != nil {
			s.chunkSearch.interrupt(from, pos, err)
			return 0, err
		}
		b = b[headerSize:c.size()]
		c.Buf, c.Data, c.trailer = s.buf, b[:c.dataSize], b[c.dataSize:]
		if crc32.ChecksumIEEE(c.Data) == c.CRC && crc32.ChecksumIEEE(c.trailer) == c.trailerCRC {
			return pos, nil
		}
	}
}

// findConfirmed is findChunk for a caller that skips damage. It fails while intact bytes may exist on
// another cluster node or in the bucket.
func (s *scanner) findConfirmed(pos int64, c *Chunk) (int64, error) {
	at, err := s.findChunk(pos, c)
	switch {
	case err != nil:
		return 0, err
	case at == pos && s.cursor != nil:
		s.cursor.Trust()
		return at, nil
	case at == pos:
		return at, nil
	case s.cursor != nil:
		return at, s.cursor.Doubt(pos, at)
	}
	if err := s.verifyReplica(); err != nil {
		return 0, err
	}
	s.release() // the file may have been repaired since it was read
	at, err = s.findChunk(pos, c)
	if err == nil && at > pos && s.cursor != nil { // or offloaded
		err = s.cursor.Doubt(pos, at)
	}
	return at, err
}

// verifyReplica fails if a bad chunk is local to this cluster node, which will repair the file.
func (s *scanner) verifyReplica() error {
	if r, ok := s.log.set.o.FS.(vfs.Replicated); ok {
		return r.Verify(s.path())
	}
	return nil
}
