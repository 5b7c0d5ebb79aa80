package replica

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/vfs"
)

// File describes the committed content of a file.
type File struct {
	ID     uint64 `json:"id"`
	Name   string `json:"name"`   // slash-separated, relative to the data directory
	Stored string `json:"stored"` // the name on disk
	Size   int64  `json:"size"`   // of the stored bytes, including gaps, as is Sum
	Sum    uint32 `json:"crc32c"`
	Gaps   []Gap  `json:"gaps,omitempty"` // ascending; the slice is immutable

	// Amendments counts how often the file was damaged on every node; see amend.go.
	Amendments uint64 `json:"amendments,omitempty"`
	Lost       int64  `json:"lost,omitempty"` // bytes outside of intact records, at the last amendment
}

// Gap is a range of stored bytes that was cut off. It stays on disk, because stored bytes never
// change, and readers skip it. Cutting a file therefore takes neither space nor time.
type Gap struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// NewFile describes an empty file. The name on disk hints at the content, for operators.
func NewFile(id uint64, name string) File {
	hint := strings.TrimSuffix(path.Base(name), ".tmp")
	return File{ID: id, Name: name, Stored: fmt.Sprintf("%012d-%s", id, hint)}
}

// storedID returns the ID in a name on disk.
func storedID(name string) (id uint64, ok bool) {
	digits, _, _ := strings.Cut(name, "-")
	id, err := strconv.ParseUint(digits, 10, 64)
	return id, err == nil
}

// Sort orders files by age, oldest first, and returns them.
func Sort(files []File) []File {
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return files
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Write extends the description by p.
func (f *File) Write(p []byte) (int, error) {
	f.Size, f.Sum = f.Size+int64(len(p)), crc32.Update(f.Sum, castagnoli, p)
	return len(p), nil
}

// Length returns the size of the content, which excludes the gaps.
func (f *File) Length() int64 {
	n := f.Size
	for _, g := range f.Gaps {
		n -= g.To - g.From
	}
	return n
}

// locate returns the stored position of a content offset, and the end of its contiguous range.
func (f *File) locate(offset int64) (pos, end int64) {
	for _, g := range f.Gaps {
		if offset < g.From {
			return offset, g.From
		}
		offset += g.To - g.From
	}
	return offset, f.Size
}

// cut shortens the content to length bytes.
func (f *File) cut(length int64) {
	pos, _ := f.locate(length)
	if pos == f.Size {
		return
	}
	before := slices.DeleteFunc(slices.Clone(f.Gaps), func(g Gap) bool { return g.From >= pos })
	f.Gaps = append(before, Gap{From: pos, To: f.Size})
}

// content reads the content of a file from its stored bytes.
type content struct {
	file   *File
	stored io.ReaderAt
}

func (c content) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		pos, end := c.file.locate(off + int64(n))
		if pos >= end {
			return n, io.EOF
		}
		part := p[n:][:min(int64(len(p)-n), end-pos)]
		if err := vfs.ReadFull(c.stored, part, pos); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}
