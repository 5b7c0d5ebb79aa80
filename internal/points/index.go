package points

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/offload"
)

// A point does not list offloaded segments. This file reads them from the index among its files.

// fileReader downloads a file of a point. It returns only verified bytes, so it buffers one extent.
type fileReader struct {
	ctx    context.Context
	store  bucket.Store
	unread file
	buffer bytes.Buffer
}

func (h *History) open(ctx context.Context, f file) io.Reader {
	return &fileReader{ctx: ctx, store: h.store, unread: f}
}

func (r *fileReader) Read(p []byte) (int, error) {
	if f := &r.unread; r.buffer.Len() == 0 && len(f.Extents) > 0 {
		err := fetch(r.ctx, r.store, []part{{extent: f.Extents[0], name: f.Name}}, func(next part, content io.Reader) error {
			r.buffer.Reset()
			r.buffer.Grow(int(next.Length))
			return copyAll(&r.buffer, content, next.Length)
		})
		if err != nil {
			r.buffer.Reset()
			return 0, err
		}
		f.Extents = f.Extents[1:]
	}
	return r.buffer.Read(p)
}

func (h *History) readSmall(ctx context.Context, f file) ([]byte, error) {
	const limit = 1 << 20
	return io.ReadAll(io.LimitReader(h.open(ctx, f), limit))
}

// readIndex returns an empty listing if the point has no index, or one that is in seen. It adds to seen.
func (h *History) readIndex(ctx context.Context, p *Point, seen map[offload.Head]bool) (*offload.Listing, error) {
	listing := new(offload.Listing)
	stored, found := p.files[backup.IndexFile]
	if !found {
		return listing, nil
	}
	content, err := h.readSmall(ctx, stored)
	if err != nil {
		return nil, err
	}
	head, err := offload.ParseHead(content)
	if err == nil && !seen[head] {
		listing, err = offload.ReadListing(head, h.open(ctx, p.files[segmentPath(head.Log)]))
		seen[head] = err == nil
	}
	if errors.Is(err, offload.ErrDamaged) {
		err = fmt.Errorf("%w: %w", errInvalid, err)
	}
	return listing, err
}

// follows reports whether the point before a base is listed. The base's index then names no further
// objects, because a writer offloads only the files of its newest point.
func (h *History) follows(base *Point) bool {
	_, found := slices.BinarySearchFunc(h.Points, ID{Sequence: base.previous, Writer: base.ID.Writer}, compareIDs)
	return found
}

// loadIndex sets p.offloaded, to which the rules for a point's names and keys also apply.
func (h *History) loadIndex(ctx context.Context, p *Point) error {
	index, err := h.readIndex(ctx, p, map[offload.Head]bool{})
	if err != nil {
		return err
	}
	p.offloaded = fileSet{}
	for segment := range index.Files() {
		f := fileOf(segment)
		if !isFileName(f.Name) || slices.ContainsFunc(f.Extents, extent.isInvalid) {
			return fmt.Errorf("%w: the offloaded segment %.200q has an invalid name or extent", errInvalid, f.Name)
		}
		if p.files[f.Name].Size < f.Size { // as in recovery, a complete local file wins
			p.offloaded[f.Name] = f
		}
	}
	return nil
}

func fileOf(segment offload.File) file {
	f := file{Name: segmentPath(segment.Name), Extents: make([]extent, len(segment.Extents))}
	for i, e := range segment.Extents {
		f.Extents[i] = extent{At: f.Size, Length: e.Length, Object: e.Object, Offset: e.Offset, Sum: e.Sum, lost: e.Lost}
		f.Size += e.Length
	}
	return f
}

// Offloaded returns the number and the size of the stream segments that Size omits.
func (p *Point) Offloaded() (segments int, bytes int64) { return len(p.offloaded), p.offloaded.size() }

// withOffloaded returns the point with its offloaded segments in place of the index.
func (p *Point) withOffloaded() *Point {
	files := maps.Clone(p.files)
	maps.DeleteFunc(files, func(name string, _ file) bool { return backup.IsIndex(name) })
	maps.Copy(files, p.offloaded)
	return &Point{ID: p.ID, files: files}
}
