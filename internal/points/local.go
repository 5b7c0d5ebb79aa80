package points

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"slices"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/internal/procs"
)

// local reads the files of one capture, until its context ends.
type local struct {
	backup.Capture
	ctx     context.Context
	files   []backup.File
	commits func() uint64
	hashing chan struct{} // holds a token for each goroutine that computes an MD5
}

func (s *session) capture(ctx context.Context) (*local, error) {
	c, err := s.Source.Capture()
	if err != nil {
		return nil, fmt.Errorf("cannot list the data directory: %w", err)
	}
	// A converted directory can have files that an operator put there, and a restore would refuse them.
	files := slices.DeleteFunc(slices.Clone(c.Files()), func(f backup.File) bool { return !isFileName(f.Name) })
	return &local{Capture: c, ctx: ctx, files: files, commits: s.Source.Revision, hashing: s.hashing}, nil
}

// unpinSegments keeps the few files that are replaced whole. Some are replaced twice a second, so a
// slow upload would never get them otherwise.
func (l *local) unpinSegments() {
	for _, f := range l.Files() {
		if f.Segment {
			l.Unpin(f)
		}
	}
}

// readError is a failure of the local disk, and not of the bucket.
type readError struct {
	name string
	err  error
}

func (e *readError) Error() string {
	return fmt.Sprintf("cannot read %s for the backup: %v; check the data directory and its disk", e.name, e.err)
}

func (e *readError) Unwrap() error { return e.err }

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// read returns an error of w unchanged, so that the client of the bucket can repeat the request.
func (l *local) read(p piece, w io.Writer) error {
	var writeErr error
	err := l.Read(p.file, p.from, p.to, writerFunc(func(b []byte) (n int, _ error) {
		writeErr = l.ctx.Err()
		if writeErr == nil {
			n, writeErr = w.Write(b)
		}
		return n, writeErr
	}))
	if err == nil || writeErr != nil {
		return writeErr
	}
	return &readError{p.file.Name, err}
}

// paced returns a writer that makes reads yield to commits. Only the first read of a range needs it,
// because the later ones find the page cache.
func (l *local) paced() io.Writer {
	untilDone := writerFunc(func(p []byte) (int, error) { return len(p), l.ctx.Err() })
	return iopace.New(l.commits, l.ctx.Done()).Writer(untilDone)
}

// check verifies a file's own checksums after a mark.
func (l *local) check(f backup.File, after backup.Mark) (backup.Mark, *backup.DamageError, error) {
	mark, err := l.Check(f, after, l.paced())
	damage, damaged := errors.AsType[*backup.DamageError](err)
	if err != nil && !damaged {
		return mark, nil, &readError{f.Name, err}
	}
	return mark, damage, nil
}

// sum returns the CRC-32C of some pieces.
func (l *local) sum(pace io.Writer, pieces ...piece) (uint32, error) {
	sum := crc32.New(castagnoli)
	for _, p := range pieces {
		if err := l.read(p, io.MultiWriter(sum, pace)); err != nil {
			return 0, err
		}
	}
	return sum.Sum32(), nil
}

// fingerprint covers the start and the end of a file's first size bytes. The start of a journal
// segment has its random epoch.
func (l *local) fingerprint(f backup.File, size int64) (uint32, error) {
	sample := min(size, 4<<10)
	return l.sum(io.Discard, piece{f, 0, sample}, piece{f, size - sample, size})
}

// object is the content of a data object. It is read from disk again for each request, so uploads take
// no memory for their bodies.
type object struct {
	body  bucket.Body
	sums  []uint32 // of each piece
	total uint32
}

var errChanged = errors.New("two reads returned different bytes")

// prepare computes the checksums of an object.
func (l *local) prepare(pieces []piece, pace io.Writer) (o object, err error) {
	digest, total := md5.New(), crc32.New(castagnoli)
	for _, p := range pieces {
		sum, err := l.sum(io.MultiWriter(total, pace, l.inTurns(digest)), p)
		if err != nil {
			return o, err
		}
		o.sums = append(o.sums, sum)
		o.body.Size += p.length()
	}
	o.total = total.Sum32()
	digest.Sum(o.body.MD5[:0])
	o.body.Write = func(w io.Writer) error {
		sum, err := l.sum(w, pieces...)
		if err == nil && sum != total.Sum32() {
			return &readError{pieces[0].file.Name, errChanged}
		}
		return err
	}
	return o, nil
}

// inTurns keeps MD5, the slowest of the checksums, from delaying the event loops.
func (l *local) inTurns(digest io.Writer) io.Writer {
	const step = 64 << 10
	return writerFunc(func(p []byte) (int, error) {
		l.hashing <- struct{}{}
		defer func() { <-l.hashing }()
		for chunk := range slices.Chunk(p, step) {
			digest.Write(chunk)
			procs.YieldCore()
		}
		runtime.Gosched()
		return len(p), nil
	})
}
