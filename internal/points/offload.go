package points

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/offload"
)

// A round of offloading follows a point, on the same goroutine. The newest point therefore has every
// offloaded segment, as a file or in its index.

const (
	// urgencyInterval is how often the writer considers a round before the next point is due.
	urgencyInterval = time.Second
	// urgentBytes of due segments start such a round.
	urgentBytes = 256 << 20
)

// Offloading is the part of Options for streams that keep older segments only in the bucket.
type Offloading struct {
	Tier     *offload.Tier // nil: none
	Segments offload.Segments
	Shortage func() int64 // the bytes to free, so that the disk alarm is no longer near

	ProbeOnly bool // check only that the objects exist, before a local copy is removed
}

// offloadIsUrgent reports whether a round should not wait for the interval.
func (w *Writer) offloadIsUrgent() bool {
	if w.retryPause > 0 || time.Since(w.roundFailed) < maxRetryPause {
		return false
	}
	shortage := w.o.Shortage()
	due, err := w.o.Segments.Due(shortage) // the next regular attempt reports an error
	return err == nil && len(due.Names) > 0 && (shortage > 0 || due.Bytes >= urgentBytes || due.Full())
}

// attemptWithOffload returns the result of the point. The Tier gets that of the round.
func (w *Writer) attemptWithOffload(ctx context.Context, t task) error {
	tier := w.o.Tier
	if tier == nil || t == writeOnly {
		return w.attempt(ctx, t, nil)
	}
	due, paused := w.o.Segments.Due(w.o.Shortage())
	if paused != nil {
		due.Names = nil
	}
	err := w.attempt(ctx, t, due.Names)
	switch _, local := errors.AsType[*readError](err); {
	case len(due.Names) == 0:
	case local || errors.Is(err, errOutdated): // mostly repeated at once
		return err
	case err != nil:
		paused = err
	default:
		paused = w.session.offload(ctx, due.Names)
	}
	w.roundFailed = time.Time{}
	if paused != nil && len(due.Names) > 0 {
		w.roundFailed = time.Now()
	}
	if ctx.Err() == nil {
		tier.SetPaused(paused)
	}
	return err
}

func segmentPath(name string) string { return path.Join(offload.Dir, name) }

// unpack gives the due segments objects of their own, which are numbered from first on. An offloaded
// segment would otherwise keep a pack with the removed messages of other files.
func (s *session) unpack(disk *local, due map[string]bool, first objectID) error {
	if len(due) == 0 {
		return nil
	}
	files, _ := s.uploaded.snapshot()
	var merges []merge
	for _, f := range disk.files {
		if due[f.Name] {
			merges = append(merges, planMerges(f, files[f.Name].Extents)...)
		}
	}
	defer s.uploaded.replace(merges, false)
	return s.sendMerges(disk, merges, first, uploadWorkers)
}

// offload removes the local copies of segments that the newest point has.
func (s *session) offload(ctx context.Context, names []string) error {
	if len(s.Tier.Losses(1)) > 0 {
		return offload.ErrLosses
	}
	var files []offload.File
	var parts []part
	for _, name := range names {
		f, found := s.published[segmentPath(name)]
		if !found { // retention was faster
			continue
		}
		files = append(files, f.offloaded())
		for _, e := range f.Extents {
			parts = append(parts, part{extent: e, name: f.Name})
		}
	}
	if err := s.poll(ctx); err != nil {
		return err
	}
	if !s.mayOffload() {
		return errConflict
	}
	if err := s.verifyParts(ctx, parts); err != nil {
		return err
	}
	return s.Segments.Offload(files)
}

// verifyParts downloads what is about to become the only copy. The next point replaces the objects that
// are missing or damaged.
func (s *session) verifyParts(ctx context.Context, parts []part) error {
	faults := make([]error, len(parts))
	err := inParallel(uploadWorkers, len(parts), func(i int) (err error) {
		if p := parts[i]; s.ProbeOnly {
			err = probe(ctx, s.Store, p.Object, p.Offset+p.Length)
		} else {
			err = fetch(ctx, s.Store, []part{p}, discard)
		}
		if isUnusable(err) {
			faults[i] = err
			return nil
		}
		return err
	})
	fault := cmp.Or(faults...)
	if fault == nil {
		return err
	}
	unusable := map[string]bool{}
	for i, p := range parts {
		if faults[i] != nil {
			unusable[p.Object] = true
		}
	}
	s.Log.Error("objects are missing or damaged, and are uploaded again; check the object store", "objects", len(unusable), "error", fault)
	err = s.recheck(ctx) // the same cause may have removed others
	s.uploaded.forget(unusable)
	return errors.Join(fault, err)
}

func (f *file) offloaded() offload.File {
	result := offload.File{Name: path.Base(f.Name)}
	for _, e := range f.Extents {
		result.Extents = append(result.Extents, offload.Extent{Object: e.Object, Offset: e.Offset, Length: e.Length, Sum: e.Sum})
	}
	return result
}

// probe downloads the byte before end. That proves that the object still exists, and that the credentials
// can read and decrypt it.
func probe(ctx context.Context, store bucket.Store, key string, end int64) error {
	return store.Get(ctx, key, end-1, 1, func(r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		return err
	})
}

// withReserve lets a write that precedes a round succeed on a full disk.
func (o *Options) withReserve(write func() error) error {
	if o.Tier == nil {
		return write()
	}
	return o.Tier.Index.WithReserve(write)
}
