package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/vfs"
)

// part is an extent with the name of its file.
type part struct {
	extent
	name string
	// sumBefore is the checksum of the bytes that after has cut off. Sum includes them.
	sumBefore uint32
}

// byObject groups parts so that each group takes one request.
func byObject(parts []part) (groups [][]part) {
	slices.SortFunc(parts, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Offset, b.Offset))
	})
	start := 0
	for i, p := range parts {
		last := i+1 == len(parts)
		if last || parts[i+1].Object != p.Object || parts[i+1].Offset < p.Offset+p.Length || parts[i+1].lost != p.lost {
			groups = append(groups, parts[start:i+1])
			start = i + 1
		}
	}
	return groups
}

func totalLength(parts []part) (bytes int64) {
	for _, p := range parts {
		bytes += p.Length
	}
	return bytes
}

// checksumError has the parts of one object that are damaged.
type checksumError struct{ parts []part }

func (e *checksumError) Error() string {
	return fmt.Sprintf("%v: its part of %s has a wrong checksum", bucket.ErrCorrupt, e.parts[0].name)
}

func (e *checksumError) Unwrap() error { return bucket.ErrCorrupt }

// fetch passes the content of each part of a group to store, and then verifies it. After a wrong
// checksum, the client of the bucket may repeat the whole group.
func fetch(ctx context.Context, from bucket.Store, group []part, store func(part, io.Reader) error) error {
	first, last := group[0], group[len(group)-1]
	return from.Get(ctx, first.Object, first.Offset, last.Offset+last.Length-first.Offset, func(r io.Reader) error {
		var damaged []part
		at := first.Offset
		for _, p := range group {
			if _, err := io.CopyN(io.Discard, r, p.Offset-at); err != nil {
				return err
			}
			sum := runningSum(p.sumBefore)
			if err := store(p, io.TeeReader(io.LimitReader(r, p.Length), &sum)); err != nil {
				return err
			}
			if uint32(sum) != p.Sum {
				damaged = append(damaged, p)
			}
			at = p.Offset + p.Length
		}
		if len(damaged) > 0 {
			return &checksumError{damaged}
		}
		return nil
	})
}

// runningSum continues a checksum, which the hash of package crc32 cannot.
type runningSum uint32

func (s *runningSum) Write(p []byte) (int, error) {
	*s = runningSum(crc32.Update(uint32(*s), castagnoli, p))
	return len(p), nil
}

const copyBytes = 256 << 10

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// copyAll writes in large steps, although a response arrives in small ones.
func copyAll(w io.Writer, r io.Reader, length int64) error {
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	for ; length > 0; length -= copyBytes {
		step := buffer[:min(length, copyBytes)]
		if _, err := io.ReadFull(r, step); err != nil {
			return err
		}
		if _, err := w.Write(step); err != nil {
			return err
		}
	}
	return nil
}

func discard(p part, content io.Reader) error { return copyAll(io.Discard, content, p.Length) }

// Progress receives the bytes that are done, and their total. Calls do not overlap.
type Progress func(done, total int64)

// counter returns a function that adds to the progress, and that is safe for concurrent use.
func (report Progress) counter(total int64) func(bytes int64) {
	var mu sync.Mutex
	var done int64
	return func(bytes int64) {
		mu.Lock()
		defer mu.Unlock()
		done += bytes
		if report != nil {
			report(done, total)
		}
	}
}

// output is a file that is being downloaded. It is opened for each use, because a point can have more
// files than a process may open.
type output struct {
	fs      vfs.FS
	path    string
	found   int64        // the size that an earlier download has left
	missing atomic.Int64 // bytes
}

func (o *output) with(use func(vfs.File) error) error {
	f, err := o.fs.OpenWrite(o.path)
	if err != nil {
		return err
	}
	return cmp.Or(use(f), f.Close())
}

// leaveHole makes a part read as zeros, which a broker skips like other damage.
func (o *output) leaveHole(p part) error {
	return o.with(func(f vfs.File) error {
		_, err := f.WriteAt([]byte{0}, p.end()-1)
		return err
	})
}

// Download writes and fsyncs the files of a point. place returns the path for a name, in an existing
// directory. The intact parts of existing files are not downloaded again.
func (h *History) Download(ctx context.Context, p *Point, fsys vfs.FS, place func(name string) (string, error), progress Progress) error {
	var parts []part
	outputs := map[string]*output{}
	directories := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(p.files)) {
		path, err := place(name)
		if err != nil {
			return err
		}
		outputs[name] = &output{fs: fsys, path: path}
		if err := cmp.Or(outputs[name].prepare(p.files[name]), ctx.Err()); err != nil {
			return err
		}
		directories[filepath.Dir(path)] = true
		for _, e := range p.files[name].Extents {
			parts = append(parts, part{extent: e, name: name})
		}
	}
	groups := byObject(parts)
	advance := progress.counter(p.Size())
	err := inParallel(downloadWorkers, len(groups), func(i int) error {
		if err := h.downloadGroup(ctx, groups[i], outputs); err != nil {
			return err
		}
		advance(totalLength(groups[i]))
		return nil
	})
	for directory := range directories {
		err = cmp.Or(err, fsys.SyncDir(directory))
	}
	return err
}

// complete writes what the files lack of a group.
func (h *History) complete(ctx context.Context, group []part, outputs map[string]*output) error {
	store := func(p part, content io.Reader) error {
		return outputs[p.name].with(func(f vfs.File) error {
			return copyAll(io.NewOffsetWriter(f, p.At), content, p.Length)
		})
	}
	parts, err := remainders(group, outputs)
	if err != nil || len(parts) == 0 {
		return err
	}
	err = fetch(ctx, h.store, parts, store)
	_, mismatch := errors.AsType[*checksumError](err)
	if mismatch && totalLength(parts) < totalLength(group) { // the earlier bytes may be the wrong ones
		return fetch(ctx, h.store, group, store)
	}
	return err
}

func (h *History) downloadGroup(ctx context.Context, group []part, outputs map[string]*output) error {
	err := h.complete(ctx, group, outputs)
	_, complete := errors.AsType[*checksumError](err)
	acknowledged := group[0].lost && isUnusable(err)
	if err != nil && !acknowledged {
		return err
	}
	for _, p := range group {
		out := outputs[p.name]
		if acknowledged && !complete {
			if err := out.leaveHole(p); err != nil {
				return err
			}
		}
		missing := out.missing.Add(-p.Length)
		// An early fsync of large parts lets the disk work while the others are downloaded.
		if missing > 0 && p.Length < maxObjectBytes/2 {
			continue
		}
		if err := out.with(vfs.File.Sync); err != nil {
			return err
		}
	}
	return nil
}
