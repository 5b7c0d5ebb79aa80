package points

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
)

const (
	// packBelow is the size below which ranges share an object. That saves requests, but a merge
	// uploads them a second time.
	packBelow = 4 << 20

	// pinLimit is how long an upload can delay retention and compaction.
	pinLimit = 30 * time.Second
	// shortPinLimit applies while the disk is nearly full.
	shortPinLimit = time.Second
)

// plannedObject is an object that has yet to be uploaded.
type plannedObject struct {
	pieces []piece
	size   int64
	packed bool
}

// plan divides gaps into objects. The newest journal segments come first, because they may be freed
// soon. A backlog and a stream lose their oldest segments first, so an abandoned attempt that has sent
// the newest ones wastes the least. The files in unpacked share no object.
func plan(gaps []piece, unpacked map[string]bool) []plannedObject {
	slices.SortStableFunc(gaps, func(a, b piece) int {
		return cmp.Or(cmp.Compare(path.Dir(a.file.Name), path.Dir(b.file.Name)), cmp.Compare(b.file.Name, a.file.Name))
	})
	var objects []plannedObject
	pack := -1 // the index of the object that takes small gaps
	for _, gap := range gaps {
		if gap.length() >= packBelow || unpacked[gap.file.Name] {
			for from := gap.from; from < gap.to; from += maxObjectBytes {
				p := piece{gap.file, from, min(from+maxObjectBytes, gap.to)}
				objects = append(objects, plannedObject{pieces: []piece{p}, size: p.length()})
			}
			continue
		}
		if pack < 0 || objects[pack].size+gap.length() > maxObjectBytes {
			pack = len(objects)
			objects = append(objects, plannedObject{packed: true})
		}
		objects[pack].pieces = append(objects[pack].pieces, gap)
		objects[pack].size += gap.length()
	}
	return objects
}

// upload sends the gaps of one capture.
type upload struct {
	s       *session
	disk    *local
	objects []plannedObject
	files   map[string]*unsentFile // immutable
}

type unsentFile struct {
	check func() error // runs once, before the first piece is sent
	bytes atomic.Int64

	// Set by check. They count only after the upload, because the disk can damage bytes that wait.
	mark        backup.Mark
	fingerprint uint32
}

// newUpload unpins the files that have no gaps.
func newUpload(s *session, disk *local, gaps []piece, unpacked map[string]bool) *upload {
	u := &upload{s: s, disk: disk, objects: plan(gaps, unpacked), files: map[string]*unsentFile{}}
	var pending int64
	for _, gap := range gaps {
		name := gap.file.Name
		if u.files[name] == nil {
			u.files[name] = &unsentFile{check: sync.OnceValue(func() error { return u.check(gap.file) })}
		}
		u.files[name].bytes.Add(gap.length())
		pending += gap.length()
	}
	s.pending.Store(pending)
	for _, f := range disk.Files() {
		if u.files[f.Name] == nil {
			disk.Unpin(f)
		}
	}
	return u
}

// limitPins unpins the segments when their time is up. The upload continues as long as they exist.
func (u *upload) limitPins(done <-chan struct{}) {
	defer u.disk.unpinSegments()
	began := time.Now()
	tick := time.NewTicker(shortPinLimit)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		if time.Since(began) >= pinLimit || u.s.DiskLow() {
			return
		}
	}
}

// run prefers an error of the bucket to that of a file, because a hung bucket causes both.
func (u *upload) run(sequence int64) error {
	var refused atomic.Pointer[error]
	err := inParallel(uploadWorkers, len(u.objects), func(i int) error {
		err := u.send(objectID{sequence, u.s.writer, int64(i)}.key(), u.objects[i])
		if err == nil {
			return nil
		}
		u.disk.unpinSegments()
		if !errors.Is(err, backup.ErrGone) {
			refused.CompareAndSwap(nil, &err)
		}
		return err
	})
	return *cmp.Or(refused.Load(), &err)
}

func (u *upload) send(key string, planned plannedObject) error {
	for _, p := range planned.pieces {
		if err := u.files[p.file.Name].check(); err != nil {
			return err
		}
	}
	o, err := u.disk.prepare(planned.pieces, io.Discard)
	if err != nil {
		return err
	}
	if err := u.put(key, o.body); err != nil {
		return err
	}
	u.s.pending.Add(-planned.size)
	u.s.stored.Add(planned.size)
	var offset int64
	for i, p := range planned.pieces {
		e := extent{At: p.from, Length: p.length(), Object: key, Offset: offset, Sum: o.sums[i], Packed: planned.packed}
		u.s.uploaded.add(p.file.Name, e)
		offset += e.Length
		f := u.files[p.file.Name]
		unsent := f.bytes.Add(-e.Length)
		if unsent == 0 {
			u.s.uploaded.setChecked(p.file.Name, f.mark, f.fingerprint)
			u.disk.Unpin(p.file)
		}
	}
	return nil
}

// put does not let a removed file hide that the bucket has failed. The next attempt would pin again.
func (u *upload) put(key string, body bucket.Body) error {
	write, requests := body.Write, 0
	body.Write = func(w io.Writer) error {
		requests++
		return write(w)
	}
	err := u.s.Store.Put(u.disk.ctx, key, body)
	if requests > 1 && errors.Is(err, backup.ErrGone) {
		return fmt.Errorf("the upload of %s failed or timed out; check the store and the network", key)
	}
	return err
}

// check verifies the new bytes of a file. A damaged file is still uploaded, because it has the only
// copy of its other records.
func (u *upload) check(f backup.File) error {
	mark, damage, err := u.disk.check(f, u.s.uploaded.mark(f.Name))
	if err != nil {
		return err
	}
	if damage != nil {
		u.s.reportDamage(f.Name, damage.Offset)
	}
	unsent := u.files[f.Name]
	unsent.mark = mark
	unsent.fingerprint, err = u.disk.fingerprint(f, f.Size)
	return err
}
