package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// OwnerFile says which restore points in a bucket belong to a data directory. No restore copies it, so a
// restored copy owns none.
const OwnerFile = "bucket.json"

// Source is the data directory of a running broker, as continuous backup reads it.
type Source interface {
	// Revision returns a value that changes with the stored data. It does no I/O.
	Revision() uint64
	// Capture pins the files as a crash at this moment would leave them.
	Capture() (Capture, error)
}

// Capture is a consistent set of files. Its methods are safe for concurrent use.
type Capture interface {
	Files() []File
	// Read writes a range of a file to w. The bytes are valid only if it returns nil.
	Read(f File, from, to int64, w io.Writer) error
	// Check verifies the checksums after a mark, and returns the mark of the file's end. It also does
	// so with a DamageError. It writes what it reads to pace, which can delay or end it.
	Check(f File, after Mark, pace io.Writer) (Mark, error)
	// Unpin lets the broker remove a file, and may be repeated. A segment stays readable until it is
	// removed, and then gives ErrGone. Other files must not be read any more.
	Unpin(f File)
	// AwaitCommit returns when no crash can replace the captured bytes.
	AwaitCommit(ctx context.Context) error
	// Release unpins all files.
	Release()
}

// File is a file of a Capture.
type File struct {
	Name string // slash-separated, relative to the data directory
	Size int64
	// A segment only grows while its broker runs. Other files are replaced whole, which changes Version.
	Segment bool
	Version uint64
}

// Mark says how much of a file has been verified. The zero value is its start.
type Mark struct {
	Size int64  `json:"size"`
	Sum  uint32 `json:"crc32c,omitempty"` // of these bytes, in a cluster
}

// ErrGone reports that a file was removed after its capture.
var ErrGone = errors.New("the file no longer exists")

// DamageError reports a wrong checksum in a file of which no better copy exists.
type DamageError struct {
	Offset int64 // of the first damaged record
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("the record at offset %d is damaged", e.Offset)
}
