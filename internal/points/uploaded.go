package points

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/backup"
)

// uploaded remembers which bytes of the local files the bucket has. Unlike those of a point, its files
// can have gaps. It is safe for concurrent use.
type uploaded struct {
	mu       sync.Mutex
	files    fileSet
	versions map[string]uint64 // of the files that are replaced whole
	damaged  map[string]bool   // local files with a wrong checksum
	needBase bool              // the next point must list all files
}

func newUploaded(files fileSet) *uploaded {
	return &uploaded{files: files, damaged: map[string]bool{}, needBase: true}
}

// piece is a range of a local file.
type piece struct {
	file     backup.File
	from, to int64
}

func (p piece) length() int64 { return p.to - p.from }

// follow forgets what a capture no longer has, and returns the ranges that the bucket lacks.
func (u *uploaded) follow(captured []backup.File) (gaps []piece) {
	u.mu.Lock()
	defer u.mu.Unlock()
	files := make(fileSet, len(captured))
	versions := map[string]uint64{}
	for _, local := range captured {
		f := u.files[local.Name]
		if !local.Segment {
			versions[local.Name] = local.Version
			if u.versions[local.Name] != local.Version || f.Size != local.Size {
				f = file{}
			}
		}
		f.Name, f.Size = local.Name, local.Size
		f.Extents = without(f.Extents, func(e extent) bool { return e.end() > local.Size })
		files[f.Name] = f
		var at int64
		for _, e := range f.Extents {
			if e.At > at {
				gaps = append(gaps, piece{local, at, e.At})
			}
			at = e.end()
		}
		if at < local.Size {
			gaps = append(gaps, piece{local, at, local.Size})
		}
	}
	u.files, u.versions = files, versions
	maps.DeleteFunc(u.damaged, func(name string, _ bool) bool { return files[name].Size == 0 })
	return gaps
}

// without returns the other extents, and leaves the slice unchanged.
func without(extents []extent, drop func(extent) bool) []extent {
	if !slices.ContainsFunc(extents, drop) {
		return extents
	}
	return slices.DeleteFunc(slices.Clone(extents), drop)
}

// mark returns how far a file is verified.
func (u *uploaded) mark(name string) backup.Mark {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.files[name].Checked
}

func (u *uploaded) setChecked(name string, mark backup.Mark, fingerprint uint32) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f := u.files[name]
	f.Checked, f.Fingerprint = mark, fingerprint
	u.files[name] = f
}

// add fills a gap.
func (u *uploaded) add(name string, e extent) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f := u.files[name]
	i, _ := slices.BinarySearchFunc(f.Extents, e.At, func(e extent, at int64) int { return cmp.Compare(e.At, at) })
	f.Extents = slices.Concat(f.Extents[:i], []extent{e}, f.Extents[i:])
	u.files[name] = f
}

// snapshot returns the files as they are now, and the versions of those that are replaced whole.
func (u *uploaded) snapshot() (fileSet, map[string]uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.files), u.versions
}

// complete returns the files for a point, or nil if one has a gap. It passes the request for a base to
// the caller, which must renew it if the point fails.
func (u *uploaded) complete() (files fileSet, base bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, f := range u.files {
		if !f.isComplete() {
			return nil, false
		}
	}
	base, u.needBase = u.needBase, false
	return maps.Clone(u.files), base
}

func (u *uploaded) requestBase() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.needBase = true
}

func (u *uploaded) needsBase() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.needBase
}

// forget drops the extents in objects that the bucket has lost, so that they are uploaded again.
func (u *uploaded) forget(objects map[string]bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name, f := range u.files {
		remaining := without(f.Extents, func(e extent) bool { return objects[e.Object] })
		if len(remaining) < len(f.Extents) {
			f.Extents = remaining
			f.Checked = backup.Mark{} // the disk may have damaged the bytes since their first upload
			u.files[name] = f
			u.needBase = true
		}
	}
}

// replace applies the finished merges whose inputs are still there. Only a base may introduce the
// objects of a cleanup, because these can be older than the current chain.
func (u *uploaded) replace(merges []merge, needBase bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, m := range merges {
		f := u.files[m.file.Name]
		from := slices.Index(f.Extents, m.inputs[0])
		to := min(from+len(m.inputs), len(f.Extents))
		if m.result.Object != "" && from >= 0 && slices.Equal(f.Extents[from:to], m.inputs) {
			f.Extents = slices.Concat(f.Extents[:from], []extent{m.result}, f.Extents[to:])
			u.files[f.Name] = f
			u.needBase = u.needBase || needBase
		}
	}
}

// setDamaged reports whether that is news.
func (u *uploaded) setDamaged(name string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	known := u.damaged[name]
	u.damaged[name] = true
	return !known
}

func (u *uploaded) damagedFiles() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(maps.Keys(u.damaged))
}
