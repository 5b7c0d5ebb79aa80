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
}

// moveTo selects the part of a segment that precedes the address limit.
func (s *scanner) moveTo(g segment, limit int64) {
	if !g.sameFile(&s.segment) {
		s.file = ""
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
	set := s.log.set
	slot := <-set.readers
	defer func() { set.readers <- slot }()
	// Including the next header lets the next read have the exact size of its chunk.
	s.buf, s.start = pool.Get(int(min(max(n+headerSize, readAhead), s.size-pos)), pool.Messages), pos
	inFile, err := s.log.readBuffered(s.buf.B, &s.segment, pos)
	if inFile > 0 && err == nil {
		err = slot.read(set.o.FS, s.path(), s.buf.B[:inFile], pos)
	}
	if err != nil {
		s.release()
		return nil, err
	}
	return s.buf.B, nil
}

// findHeader returns the first valid header at or after pos. Without one it returns s.size.
func (s *scanner) findHeader(pos int64) (int64, Header, error) {
	for pos+headerSize <= s.size {
		b, err := s.read(pos, headerSize)
		if err != nil {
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

// findChunk reads the first intact chunk at or after pos, and returns its position or s.size.
func (s *scanner) findChunk(pos int64, c *Chunk) (_ int64, err error) {
	for ; ; pos += c.size() {
		if pos, c.Header, err = s.findHeader(pos); err != nil || pos == s.size {
			return pos, err
		}
		b, err := s.read(pos, c.size())
		if err != nil {
			return 0, err
		}
		b = b[headerSize:c.size()]
		c.Buf, c.Data, c.trailer = s.buf, b[:c.dataSize], b[c.dataSize:]
		if crc32.ChecksumIEEE(c.Data) == c.CRC && crc32.ChecksumIEEE(c.trailer) == c.trailerCRC {
			return pos, nil
		}
	}
}

// verifyReplica fails if a bad chunk is local to this cluster node, which will repair the file.
func (s *scanner) verifyReplica() error {
	if r, ok := s.log.set.o.FS.(vfs.Replicated); ok {
		return r.Verify(s.path())
	}
	return nil
}
