package points

import (
	"bytes"
	"cmp"
	"errors"
	"hash/crc32"
	"io/fs"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// An interrupted restore leaves no record of its progress. The next one compares the files with the
// checksums of its own point, so it can also reuse the download of an older point.

// prepare creates the file, or cuts an existing one to the size of f.
func (o *output) prepare(f file) error {
	o.missing.Store(f.Size)
	h, err := o.fs.OpenWrite(o.path)
	if errors.Is(err, fs.ErrNotExist) {
		h, err = o.fs.Create(o.path)
	}
	if err != nil {
		return err
	}
	vfs.DropCache(h) // the earlier restore may have ended with a failed fsync
	size, err := h.Size()
	o.found = min(size, f.Size)
	if slices.ContainsFunc(f.Extents, func(e extent) bool { return e.lost }) {
		o.found = 0 // leaveHole relies on zeros
	}
	if err == nil && size > o.found {
		err = cmp.Or(h.Truncate(o.found), h.Sync())
	}
	return cmp.Or(err, h.Close())
}

// remainder returns the end of a part that the file lacks, whose length is 0 if the part is intact.
// A part is written from its start, so the guess is that only trailing zeros are missing.
func (o *output) remainder(p part) (part, error) {
	present := min(o.found-p.At, p.Length)
	if present <= 0 {
		return p, nil
	}
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	var sum uint32
	rest := p
	err := o.with(func(f vfs.File) error {
		for done := int64(0); done < present; {
			step := buffer[:min(present-done, copyBytes)]
			if err := vfs.ReadFull(f, step, p.At+done); err != nil {
				return err
			}
			sum = crc32.Update(sum, castagnoli, step)
			done += int64(len(step))
			if len(bytes.TrimLeft(step, "\x00")) > 0 {
				rest = p.after(done, sum)
			}
		}
		return nil
	})
	switch {
	case present == p.Length && sum == p.Sum:
		return p.after(p.Length, sum), err
	case rest.Length == 0: // it has other content
		return p, err
	}
	return rest, err
}

// after returns p without its first n bytes, whose checksum is sum.
func (p part) after(n int64, sum uint32) part {
	p.At += n
	p.Offset += n
	p.Length -= n
	p.sumBefore = sum
	return p
}

// remainders returns the parts of a group that have yet to be downloaded.
func remainders(group []part, outputs map[string]*output) (parts []part, err error) {
	for _, p := range group {
		rest, err := outputs[p.name].remainder(p)
		if err != nil {
			return nil, err
		}
		if rest.Length > 0 {
			parts = append(parts, rest)
		}
	}
	return parts, nil
}
