package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// When Linux fails to write a page, it reports the error to one fsync and marks the page clean. ext4
// and XFS keep the new content in the page cache. The next process therefore reads bytes that the
// disk lacks, and its own fsync succeeds without writing them. Code that finds bytes which no
// successful fsync is known to cover must use Rewrite or DropCache before it relies on them.

// rewriteStep bounds the memory of Rewrite.
const rewriteStep = 256 << 10

// ErrChanged reports that the bytes which a caller of Rewrite had read were only in the page cache,
// and are gone. The caller must forget what it has read.
var ErrChanged = errors.New("the last write before a disk error did not reach the disk; " +
	"it was never confirmed, so start the broker again")

// Unproven is a range of a file that the caller has read, and that no fsync is known to cover.
type Unproven struct {
	From, To int64
	// Intact reports whether the file still has what the caller has read. The kernel can evict a clean
	// page at any time, and the read then returns what the disk has.
	Intact func(*io.SectionReader) bool
	// Unmap ends the caller's mapping of the file before a call of DropCache. It may be nil.
	Unmap func()
}

// Rewrite makes a range of a file durable by writing it again, and syncs the rest of the file. It
// needs no free space.
func Rewrite(fsys FS, name string, u Unproven) error {
	if _, onlyCommitted := fsys.(Replicated); onlyCommitted {
		return nil
	}
	f, err := fsys.OpenWrite(name)
	if err != nil {
		return err
	}
	err = u.rewrite(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("sync %s: %w", name, err)
	}
	return nil
}

func (u Unproven) rewrite(f File) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	err = copyInPlace(f, u.From, min(u.To, size))
	full := Full(err)
	if err != nil && !full {
		return err
	}
	err = f.Sync()
	if Full(err) {
		return errors.New(err.Error()) // callers retry such an error, but this one is final
	}
	if err != nil {
		return err
	}
	if full { // a file system that copies on write needs space to overwrite
		if u.Unmap != nil {
			u.Unmap()
		}
		DropCache(f)
	}
	if u.From < u.To && !u.Intact(io.NewSectionReader(f, 0, size)) {
		return ErrChanged
	}
	return nil
}

func copyInPlace(f File, from, to int64) error {
	buffer := make([]byte, min(max(0, to-from), rewriteStep))
	for ; from < to; from += rewriteStep {
		step := buffer[:min(to-from, rewriteStep)]
		if err := ReadFull(f, step, from); err != nil {
			return err
		}
		if _, err := f.WriteAt(step, from); err != nil {
			return err
		}
	}
	return nil
}

// DropCache makes reads of a file return only bytes that are on the disk, or that the next Sync
// writes. It suits a caller that has a checksum and another copy, and whose file may be too large to
// write again. It has no effect on pages that are mapped.
func DropCache(f File) {
	switch file := f.(type) {
	case osFile:
		dropCache(file.File)
	case *memFile:
		file.dropCache()
	case *faultFile:
		DropCache(file.File)
	case interface{ Unwrap() File }:
		DropCache(file.Unwrap())
	}
}

// DropCacheOf is DropCache for a file that is not open. A missing file is no error.
func DropCacheOf(fsys FS, name string) error {
	f, err := fsys.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	DropCache(f)
	return f.Close()
}
