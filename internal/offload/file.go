package offload

import (
	"encoding/binary"
	"io/fs"
	"strings"
)

// File is an offloaded segment.
type File struct {
	Name    string   // without a directory
	Summary string   // what package stream needs of the content without a download; may be empty
	Extents []Extent // the content, in order
}

// Extent is a range of an object.
type Extent struct {
	Object         string
	Offset, Length int64
	Sum            uint32 // CRC-32C
	// Lost means that an operator has acknowledged its loss. It is still read if the object returns.
	Lost bool
	// OnlyDamaged limits Lost to wrong bytes, so that the object's removal is a new loss.
	OnlyDamaged bool
}

// Size returns the size of the segment.
func (f *File) Size() (bytes int64) {
	for _, e := range f.Extents {
		bytes += e.Length
	}
	return bytes
}

// A record is the same string in memory and on disk, because a broker can have millions. It is the name,
// a zero byte, the size, the summary and the extents. Records therefore sort by name. Each key gives only
// what differs from the previous one. A record that ends after the zero byte is a removal.
const endOfName = "\x00"

const (
	maxRecordBytes = 32 << 20
	maxExtentEnd   = 1 << 30
	maxKeyBytes    = 255

	// These share a number with the checksum of an extent.
	lostFlag        = 1
	onlyDamagedFlag = 1 << 33
)

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

func (f *File) encode() string {
	b := binary.AppendUvarint([]byte(f.Name+endOfName), uint64(f.Size()))
	b = appendText(b, f.Summary)
	previous := ""
	for _, e := range f.Extents {
		shared := 0
		for shared < min(len(previous), len(e.Object)) && previous[shared] == e.Object[shared] {
			shared++
		}
		previous = e.Object
		b = appendText(binary.AppendUvarint(b, uint64(shared)), e.Object[shared:])
		sumAndFlags := uint64(e.Sum) << 1
		if e.Lost {
			sumAndFlags |= lostFlag
		}
		if e.OnlyDamaged {
			sumAndFlags |= onlyDamagedFlag
		}
		for _, n := range [...]uint64{uint64(e.Offset), uint64(e.Length), sumAndFlags} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return string(b)
}

// Entry is a File without its extents. Decoding it allocates nothing.
type Entry struct {
	Name, Summary string
	Size          int64
}

func decodeEntry(record string) (e Entry, in decoder) {
	e.Name, in.rest, _ = strings.Cut(record, endOfName)
	e.Size = in.number(1 << 50)
	e.Summary = in.text()
	return e, in
}

// decode takes a record that isValid has accepted.
func decode(record string) File {
	entry, in := decodeEntry(record)
	f := File{Name: entry.Name, Summary: entry.Summary}
	previous := ""
	for in.rest != "" {
		shared, e := in.extent(len(previous))
		e.Object = previous[:shared] + e.Object
		previous = e.Object
		f.Extents = append(f.Extents, e)
	}
	return f
}

// isValid also keeps names and keys within their directories, because a restore takes them from a bucket.
func isValid(record string) bool {
	entry, in := decodeEntry(record)
	size, keyLength := int64(0), 0
	for in.rest != "" {
		shared, e := in.extent(keyLength)
		keyLength = shared + len(e.Object)
		if e.Length == 0 || keyLength == 0 || keyLength > maxKeyBytes || strings.Contains(e.Object, ".") {
			return false
		}
		size += e.Length
	}
	return !in.malformed && size > 0 && size == entry.Size && isName(entry.Name, ".seg")
}

func isName(name, suffix string) bool {
	return strings.HasSuffix(name, suffix) && fs.ValidPath(name) && !strings.ContainsAny(name, `/\:`)
}

type decoder struct {
	rest      string // empty after an error
	malformed bool
}

func (d *decoder) number(limit int64) int64 {
	n, size := binary.Uvarint([]byte(d.rest[:min(len(d.rest), binary.MaxVarintLen64)]))
	if size <= 0 || n > uint64(limit) {
		*d = decoder{malformed: true}
		return 0
	}
	d.rest = d.rest[size:]
	return int64(n)
}

func (d *decoder) text() (text string) {
	n := int(d.number(maxRecordBytes))
	if n > len(d.rest) {
		*d = decoder{malformed: true}
		return ""
	}
	text, d.rest = d.rest[:n], d.rest[n:]
	return text
}

// extent returns an Object that lacks the first shared bytes of the previous key.
func (d *decoder) extent(previousLength int) (shared int, e Extent) {
	shared = int(d.number(int64(previousLength)))
	e.Object = d.text()
	e.Offset = d.number(maxExtentEnd)
	e.Length = d.number(maxExtentEnd - e.Offset)
	sumAndFlags := d.number(2*onlyDamagedFlag - 1)
	e.Sum = uint32(sumAndFlags >> 1)
	e.Lost, e.OnlyDamaged = sumAndFlags&lostFlag != 0, sumAndFlags&onlyDamagedFlag != 0
	return shared, e
}
