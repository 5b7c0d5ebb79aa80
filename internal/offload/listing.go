package offload

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// The index is two files in the directory of the segments.
const (
	Dir       = "streams"
	HeadFile  = "offloaded.json"
	LogSuffix = ".offloaded" // of the append-only file with the records
)

// ErrDamaged reports an index that cannot be trusted.
var ErrDamaged = errors.New("the index of offloaded stream segments is damaged or missing")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Head is the content of HeadFile, whose replacement commits records. A log that has lost its end can
// therefore not pass for an interrupted write.
type Head struct {
	Bucket string `json:"bucket"` // the URL at which the segments were last seen
	Log    string `json:"log"`
	Size   int64  `json:"size"` // the committed part of Log
	Sum    uint32 `json:"crc32c"`
}

// Write extends the size and the checksum.
func (h *Head) Write(p []byte) (int, error) {
	h.Size += int64(len(p))
	h.Sum = crc32.Update(h.Sum, castagnoli, p)
	return len(p), nil
}

// Encode returns the content of HeadFile.
func (h Head) Encode() []byte {
	content, _ := json.Marshal(h) // the types are plain
	return append(content, '\n')
}

// ParseHead reverses Encode.
func ParseHead(content []byte) (h Head, _ error) {
	if json.Unmarshal(content, &h) != nil || !isName(h.Log, LogSuffix) || h.Size < 0 {
		return h, fmt.Errorf("%w: %s is malformed", ErrDamaged, HeadFile)
	}
	return h, nil
}

// Listing is a set of files, ordered by name. It is not safe for concurrent use.
type Listing struct {
	records      btree.Set[string]
	bytes, space int64 // of the segments, and of their records
}

// ReadListing reads the log that a Head names. It returns ErrDamaged, or an error of log.
func ReadListing(h Head, log io.Reader) (*Listing, error) {
	var read Head
	in := bufio.NewReaderSize(io.TeeReader(io.LimitReader(log, h.Size), &read), 64<<10)
	damaged := fmt.Errorf("%w: %s does not match the size and checksum in %s", ErrDamaged, h.Log, HeadFile)
	l := new(Listing)
	var scratch []byte
	for left := h.Size; left > 0; {
		prefix, err := in.Peek(binary.MaxVarintLen32)
		if err != nil && err != io.EOF {
			return nil, err
		}
		size, n := binary.Uvarint(prefix)
		if n <= 0 || size > maxRecordBytes {
			return nil, damaged
		}
		scratch = slices.Grow(scratch[:0], n+int(size))[:n+int(size)]
		_, err = io.ReadFull(in, scratch)
		if err != nil && err != io.ErrUnexpectedEOF {
			return nil, err
		}
		if err != nil || !l.apply(string(scratch[n:])) {
			return nil, damaged
		}
		left -= int64(len(scratch))
	}
	if read.Sum != h.Sum {
		return nil, damaged
	}
	return l, nil
}

// apply adds, replaces or removes a file. It reports whether the record is valid.
func (l *Listing) apply(record string) bool {
	name, content, terminated := strings.Cut(record, endOfName)
	if !terminated || content != "" && !isValid(record) {
		return false
	}
	key := record[:len(name)+len(endOfName)]
	if old := l.first(key, key); old != "" {
		l.records.Delete(old)
		l.count(old, -1)
	}
	if content != "" {
		l.records.Load(record)
		l.count(record, 1)
	}
	return true
}

func (l *Listing) count(record string, sign int64) {
	entry, _ := decodeEntry(record)
	l.bytes += sign * entry.Size
	l.space += sign * int64(len(record))
}

// first returns the first record at or after from if it has the prefix, or else "".
func (l *Listing) first(from, prefix string) (found string) {
	l.records.Ascend(from, func(record string) bool {
		if strings.HasPrefix(record, prefix) {
			found = record
		}
		return false
	})
	return found
}

// Totals returns the number and the size of the segments.
func (l *Listing) Totals() (segments int, bytes int64) { return l.records.Len(), l.bytes }

// Lookup finds a file by its name.
func (l *Listing) Lookup(name string) (File, bool) {
	record := l.first(name+endOfName, name+endOfName)
	return decode(record), record != ""
}

// Last returns the file with the highest name, which is the newest of its stream.
func (l *Listing) Last() (File, bool) {
	record, found := l.records.Max()
	return decode(record), found
}

// next returns the following segment of the same stream. A name begins with the stream's ID and a hyphen.
func (l *Listing) next(name string) (File, bool) {
	record := l.first(name+"\x01", name[:strings.Index(name, "-")+1])
	return decode(record), record != ""
}

// Files yields all files.
func (l *Listing) Files() iter.Seq[File] {
	return func(yield func(File) bool) {
		l.records.Scan(func(record string) bool { return yield(decode(record)) })
	}
}

// Entries is Files without the extents.
func (l *Listing) Entries() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		l.records.Scan(func(record string) bool {
			entry, _ := decodeEntry(record)
			return yield(entry)
		})
	}
}

// clone takes constant time, because the tree is copied on write.
func (l *Listing) clone() *Listing {
	return &Listing{records: *l.records.Copy(), bytes: l.bytes, space: l.space}
}

func (l *Listing) writeTo(w io.Writer) error {
	out := bufio.NewWriterSize(w, 256<<10)
	l.records.Scan(func(record string) bool {
		_, err := out.Write(appendText(out.AvailableBuffer(), record))
		return err == nil
	})
	return out.Flush()
}
