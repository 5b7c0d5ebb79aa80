package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"path"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/bucket/ranged"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
)

// IndexFile is the head of the index of offloaded stream segments.
const IndexFile = offload.Dir + "/" + offload.HeadFile

// IsIndex reports whether a file belongs to that index.
func IsIndex(name string) bool { return name == IndexFile || path.Ext(name) == offload.LogSuffix }

// IncludeOffloaded replaces the index of a snapshot with the segments that it lists. Write downloads
// them until ctx ends. store may be nil if there are none.
func (s *Snapshot) IncludeOffloaded(ctx context.Context, store ranged.Getter) error {
	local := map[string]replica.File{}
	for _, f := range s.Files {
		local[f.Name] = f
	}
	if _, indexed := local[IndexFile]; !indexed {
		return nil
	}
	index, err := s.readIndex(local)
	if err != nil {
		return err
	}
	marker, err := s.readMarker(local[FormatFile])
	if err != nil {
		return fmt.Errorf("read %s: %w", FormatFile, err)
	}
	o := &offloaded{ctx: ctx, store: store, index: index, local: local, marker: marker}
	if store == nil && o.size() > 0 {
		return errors.New("streams have offloaded segments, but no bucket is configured")
	}
	s.Files = slices.DeleteFunc(s.Files, func(f replica.File) bool {
		segment, _ := index.Lookup(path.Base(f.Name))
		return IsIndex(f.Name) || f.Name == FormatFile || f.Size < segment.Size()
	})
	s.offloaded, s.Release = o, sync.OnceFunc(s.Release)
	return nil
}

func (s *Snapshot) readMarker(f replica.File) (marker dataformat.Marker, err error) {
	var content bytes.Buffer
	if err := s.Send(f, 0, &content); err != nil {
		return marker, err
	}
	err = json.Unmarshal(content.Bytes(), &marker)
	return marker, err
}

// readIndex uses the snapshot's own files, because the broker's index may have changed since.
func (s *Snapshot) readIndex(files map[string]replica.File) (*offload.Listing, error) {
	var content bytes.Buffer
	if err := s.Send(files[IndexFile], 0, &content); err != nil {
		return nil, err
	}
	head, err := offload.ParseHead(content.Bytes())
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	var sender sync.WaitGroup
	defer sender.Wait()
	defer r.Close()
	sender.Go(func() { w.CloseWithError(s.Send(files[path.Join(offload.Dir, head.Log)], 0, w)) })
	return offload.ReadListing(head, r)
}

// offloaded is the part of an archive that comes from the bucket.
type offloaded struct {
	ctx    context.Context
	store  ranged.Getter
	index  *offload.Listing
	local  map[string]replica.File
	marker dataformat.Marker
}

// segments omits those with a complete local file, as recovery does. The names include the directory.
func (o *offloaded) segments() iter.Seq[offload.File] {
	return func(yield func(offload.File) bool) {
		for f := range o.index.Files() {
			f.Name = path.Join(offload.Dir, f.Name)
			if o.local[f.Name].Size < f.Size() && !yield(f) {
				return
			}
		}
	}
}

func (o *offloaded) size() (n int64) {
	for f := range o.segments() {
		n += f.Size()
	}
	return n
}

// The product of these is the memory of an archive's downloads. They leave most requests to consumers.
const (
	maxDownloads  = 4
	downloadBytes = 4 << 20
)

// download is a range of an extent.
type download struct {
	file    *offload.File
	extent  int
	at      int64 // in the extent
	content []byte
	result  chan error // holds one value
}

// writeTo runs the next downloads while it writes the oldest one.
func (o *offloaded) writeTo(archive *archiveWriter) error {
	ctx, cancel := context.WithCancel(o.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var queue []*download
	var sum uint32
	for d := range o.downloads() {
		if len(queue) == maxDownloads {
			if err := o.write(archive, queue[0], &sum); err != nil {
				return err
			}
			d.content, queue = queue[0].content, queue[1:]
		}
		queue = append(queue, d)
		running.Go(func() { d.result <- d.run(ctx, o.store) })
	}
	for _, d := range queue {
		if err := o.write(archive, d, &sum); err != nil {
			return err
		}
	}
	return archive.add(FormatFile, o.marker.WithoutIndex().Encode())
}

func (o *offloaded) downloads() iter.Seq[*download] {
	return func(yield func(*download) bool) {
		for f := range o.segments() {
			for i, e := range f.Extents {
				for at := int64(0); at < e.Length; at += downloadBytes {
					if !yield(&download{file: &f, extent: i, at: at, result: make(chan error, 1)}) {
						return
					}
				}
			}
		}
	}
}

func (d *download) run(ctx context.Context, store ranged.Getter) error {
	e := d.file.Extents[d.extent]
	length := min(e.Length-d.at, downloadBytes)
	d.content = slices.Grow(d.content[:0], int(length))[:length]
	err := store.Get(ctx, e.Object, e.Offset+d.at, length, func(r io.Reader) error {
		_, err := io.ReadFull(r, d.content)
		return err
	})
	if e.Lost && (errors.Is(err, ranged.ErrNotFound) || errors.Is(err, ranged.ErrCorrupt)) {
		clear(d.content) // a broker skips zeros like other damage
		return nil
	}
	return err
}

// SegmentError reports an extent of an offloaded segment that an archive cannot include.
type SegmentError struct {
	File   string
	Extent int
	Err    error
}

func (e *SegmentError) Error() string {
	return fmt.Sprintf("cannot read the offloaded segment %s: %v", e.File, e.Err)
}

func (e *SegmentError) Unwrap() error { return e.Err }

// write waits for a download. sum is the checksum of the extent so far.
func (o *offloaded) write(archive *archiveWriter, d *download, sum *uint32) error {
	e := d.file.Extents[d.extent]
	err := <-d.result
	*sum = crc32.Update(*sum, castagnoli, d.content)
	if err == nil && d.at+downloadBytes >= e.Length {
		if *sum != e.Sum && !e.Lost {
			err = cmp.Or(o.verify(e), errors.New("a download was corrupt, although the object is intact; retry"))
		}
		*sum = 0
	}
	if err != nil {
		return &SegmentError{path.Base(d.file.Name), d.extent, err}
	}
	if d.extent == 0 && d.at == 0 {
		err = archive.begin(d.file.Name, d.file.Size())
	}
	if err == nil {
		_, err = archive.Write(d.content)
	}
	return err
}

// verify downloads an extent again, because one wrong response is no damage.
func (o *offloaded) verify(e offload.Extent) error {
	return o.store.Get(o.ctx, e.Object, e.Offset, e.Length, func(r io.Reader) error {
		sum := crc32.New(castagnoli)
		_, err := io.Copy(sum, r)
		if err == nil && sum.Sum32() != e.Sum {
			return ranged.ErrCorrupt
		}
		return err
	})
}
