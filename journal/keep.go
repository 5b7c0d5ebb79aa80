package journal

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

// fillStep is how much of a spare is zero-filled between two syncs: small enough that a commit
// which runs at the same time does not wait behind a whole segment.
const fillStep = 1 << 20

// roomRetry is how often a full disk is tried again when nothing was freed here.
const roomRetry = 2 * time.Second

var zeros [64 << 10]byte

// keep is the keeper's goroutine: it frees unused segments and makes the next one ahead of
// its need, so that the writer neither waits for that nor writes to a file that has to grow.
func (j *Journal) keep() {
	defer j.running.Done()
	retry := time.NewTicker(roomRetry)
	defer retry.Stop()
	for {
		select {
		case <-j.quit:
			return
		case <-j.kick:
			j.keepOnce()
		case <-retry.C:
			if j.low.Load() && !j.stalled.Load() {
				j.keepOnce()
			}
		}
	}
}

// keepOnce does all there is to do now. What fails is logged and tried again with the next
// kick: nothing depends on it but disk space and speed.
func (j *Journal) keepOnce() {
	j.keeping.Lock()
	defer j.keeping.Unlock()
	j.unlist()
	for j.freeNext() {
	}
	if err := j.prepare(); err != nil {
		if !j.low.Load() {
			j.o.Log.Warn("prepare journal segment", "err", err)
		}
	}
	if _, ok := j.Wasteful(2); (ok || j.HeldByStreams()) && j.o.OnWaste != nil {
		j.o.OnWaste()
	}
	if j.o.OnUsage != nil {
		j.o.OnUsage()
	}
}

// freeNext reports whether it has freed a segment.
func (j *Journal) freeNext() bool {
	if !j.freeing.TryLock() {
		return false
	}
	defer j.freeing.Unlock()
	s := j.freeable()
	if s == nil {
		return false
	}
	err := j.free(s)
	if err != nil {
		j.o.Log.Warn("free journal segment", "file", s.name, "err", err)
	}
	return err == nil
}

func (j *Journal) kickKeeper() {
	select {
	case j.kick <- struct{}{}:
	default:
	}
}

// free takes the file away, for reuse if the place of the spare is empty. The next older one is
// not touched before the loss of this name is safe, so a message
// never comes back because its segment outlived the one that settled it.
func (j *Journal) free(s *segment) error {
	if err := s.close(true); err != nil {
		return err
	}
	if j.log.Load().oldest() == s {
		j.mu.Lock()
		first := j.nextOldest().number
		j.mu.Unlock()
		if err := j.updateExtent(func(e *extent) { e.first = first }); err != nil {
			return err
		}
	}
	used, _, live := j.usage()
	// Beside what is left of the log there are the next segment, the reserve and this one.
	spare := used+2*j.segSize <= 2*live+4*j.segSize
	j.mu.Lock()
	next := j.next
	j.mu.Unlock()
	j.files.Lock()
	defer j.files.Unlock()
	if next != nil && !next.exists.Load() && j.hasSpare.Load() {
		// Use the spare first, so that s can replace it. Otherwise s is deleted, and the following
		// segment has to be zero-filled. prepare retries and reports a failure.
		_ = j.install(next)
	}
	spare = spare || next != nil && !next.exists.Load() // reuse costs less than filling a new file
	var err error
	whole := j.replica == nil && j.reusable(s) && s.end <= s.segSize && (!s.grows || nearlyFull(s.end, s.segSize))
	var reusedAs string
	var reused *atomic.Bool
	switch {
	case whole && !j.hasSpare.Load() && spare:
		reusedAs, reused = spareName, &j.hasSpare
	case whole && !j.hasReserve.Load():
		reusedAs, reused = reserveName, &j.hasReserve
	}
	if reused == nil {
		err = j.o.FS.Remove(s.name)
	} else {
		err = j.o.FS.Rename(s.name, j.path(reusedAs))
		reused.Store(err == nil)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // gone already: only the sync had failed
		return err
	}
	if err := j.o.FS.SyncDir(j.o.Dir); err != nil {
		if reused != nil { // a crash can bring back its old name, so it must not get another header
			reused.Store(false)
			j.o.FS.Remove(j.path(reusedAs))
		}
		return err
	}
	j.mu.Lock()
	j.log.Store(j.log.Load().drop(s))
	j.mu.Unlock()
	return nil
}

// prepare gives cur's successor its file, and keeps a reserve: a file that is given up when the disk
// is full, for what waits to be written and the settlements that free room. A log of cur alone has nothing to free: there
// the reserve is what comes next, if the disk has no room for both. If cur is a file that grows with each commit, which
// costs twice as much, it is sealed early.
func (j *Journal) prepare() error {
	j.mu.Lock()
	cur, next := j.cur, j.next
	alone := j.log.Load().oldest() == cur // a small log needs no reserve
	j.mu.Unlock()
	if next == nil || j.dead.Load() || j.replica != nil {
		return nil
	}
	err := j.succeed(cur, next)
	if alone && vfs.Full(err) && j.spendReserve() {
		err = j.succeed(cur, next)
	}
	if err == nil && !alone {
		err = j.fill(reserveName, &j.hasReserve)
		if vfs.Full(err) && j.littleSealed() {
			err = nil
		}
	}
	j.setLow(err)
	return err
}

// succeed gives next its file.
func (j *Journal) succeed(cur, next *segment) error {
	j.files.Lock()
	exists := next.exists.Load()
	j.files.Unlock()
	if !exists && !j.o.NoSync && !j.skipsPreallocation(cur) { // without syncs a file may as well grow
		if err := j.fill(spareName, &j.hasSpare); err != nil {
			return err
		}
	}
	j.files.Lock()
	defer j.files.Unlock()
	if !next.exists.Load() && j.hasSpare.Load() {
		if err := j.install(next); err != nil {
			return err
		}
	}
	if cur.grows && next.exists.Load() && !next.grows {
		j.mu.Lock()
		cur.early = true
		j.mu.Unlock()
	}
	return nil
}

// setLow notes whether there was no room for the files of prepare, on the disk or among open files, and tells it.
func (j *Journal) setLow(err error) {
	low := vfs.Full(err)
	if j.low.Swap(low) == low {
		return
	}
	if low {
		j.o.Log.Error("journal: cannot create segment; publishers blocked", "err", err)
	} else {
		j.o.Log.Info("journal: disk space is available; publishers unblocked")
	}
	if j.o.OnRoom != nil {
		j.o.OnRoom()
	}
}

// fill makes the spare or the reserve, unless there is one (has).
func (j *Journal) fill(name string, has *atomic.Bool) error {
	if has.Load() {
		return nil
	}
	// The margin leaves room for small files, such as the definitions.
	if err := vfs.CheckSpace(j.o.FS, j.o.Dir, j.segSize+j.segSize/32); err != nil {
		return err
	}
	complete, err := j.makeFile(j.path(name), name == spareName && j.commitsAreSmall())
	if !complete {
		j.o.FS.Remove(j.path(name))
	}
	j.files.Lock()
	defer j.files.Unlock()
	has.Store(complete)
	return err
}

// giveRoom makes room on a full disk for what is to be written to s, and says whether it did: the reserve goes, then the
// file that was prepared for the segment behind s, which holds nothing and would wait for ever. By the writer.
func (j *Journal) giveRoom(s *segment) bool {
	j.mu.Lock()
	behind := j.next
	j.mu.Unlock()
	j.files.Lock()
	defer j.files.Unlock()
	if j.hasReserve.Load() {
		j.hasReserve.Store(false)
		return j.o.FS.Remove(j.path(reserveName)) == nil
	}
	j.log.Load().each(func(g *segment) { // what was appended may be for several, none of which is written yet
		if g.number > s.number && g.exists.Load() {
			behind = g
		}
	})
	if behind == nil || !behind.exists.Load() {
		return false
	}
	behind.exists.Store(false)
	return j.o.FS.Remove(behind.name) == nil
}

// spendReserve makes the reserve the spare, and says whether it did. By the keeper, who has no spare.
func (j *Journal) spendReserve() bool {
	j.files.Lock()
	defer j.files.Unlock()
	if !j.hasReserve.Load() || j.o.FS.Rename(j.path(reserveName), j.path(spareName)) != nil {
		return false
	}
	j.hasReserve.Store(false)
	j.hasSpare.Store(true)
	return true
}

// commitsAreSmall reports whether filling a segment with zeros pays, by the commits since the last
// call. The zeros save each commit an update of the file's metadata, but double the bytes written.
func (j *Journal) commitsAreSmall() bool {
	const largeCommit = 64 << 10
	before := j.lastFill
	j.lastFill.bytes, j.lastFill.commits = j.safe.Load(), j.commits.Load()
	return j.lastFill.bytes-before.bytes <= (j.lastFill.commits-before.commits)*largeCommit
}

// makeFile creates a file of a segment's size. It writes zeros if that is requested, or if the system
// cannot allocate the space without them. Close stops it.
func (j *Journal) makeFile(name string, zeroed bool) (complete bool, err error) {
	f, err := j.o.FS.Create(name)
	if err != nil {
		return false, err
	}
	if !zeroed {
		if err := vfs.Preallocate(f, j.segSize); !errors.Is(err, errors.ErrUnsupported) {
			err = syncAndClose(f, err)
			return err == nil, err
		}
	}
	for off := int64(0); off < j.segSize && err == nil; {
		select {
		case <-j.quit:
			return false, f.Close()
		default:
		}
		_, err = f.WriteAt(zeros[:min(int64(len(zeros)), j.segSize-off)], off)
		off += int64(len(zeros))
		if err == nil && (off%fillStep == 0 || off >= j.segSize) {
			err = f.Sync()
		}
	}
	if e := f.Close(); err == nil {
		err = e
	}
	return err == nil, err
}

// openForWrite returns a segment's file for the writer, and creates it if the keeper has not. An
// existing file must not need j.files: the keeper holds it through two fsyncs for the next segment.
func (j *Journal) openForWrite(s *segment) (vfs.File, error) {
	if s.f != nil {
		return s.f, nil
	}
	j.opening.Lock()
	defer j.opening.Unlock()
	if !s.exists.Load() {
		if err := j.installIfMissing(s); err != nil {
			return nil, err
		}
	}
	f, err := j.o.FS.OpenWrite(s.name)
	s.f = f
	return f, err
}

func (j *Journal) installIfMissing(s *segment) error {
	j.files.Lock()
	defer j.files.Unlock()
	if s.exists.Load() {
		return nil
	}
	return j.install(s)
}

// install makes a segment's file out of the spare or a new one. The header is safe before the
// file gets its name, so that a named file without a valid header is always damage.
func (j *Journal) install(s *segment) error {
	if j.replica != nil {
		return j.createReplicated(s)
	}
	name, open := j.path(newName), j.o.FS.Create
	if j.hasSpare.Load() {
		name, open = j.path(spareName), j.o.FS.OpenWrite
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(header{s.number, s.prev, s.segSize, s.epoch}.append(make([]byte, 0, headerBytes)), 0)
	if err == nil {
		err = f.Sync()
	}
	if e := f.Close(); err == nil {
		err = e
	}
	if err == nil {
		err = j.o.FS.Rename(name, s.name)
	}
	if err != nil {
		return err
	}
	s.grows = !j.hasSpare.Load()
	s.allocated.Store(s.segSize)
	if s.grows {
		s.allocated.Store(0)
	}
	j.hasSpare.Store(false)
	if err := j.o.FS.SyncDir(j.o.Dir); err != nil {
		return err
	}
	s.exists.Store(true)
	return nil
}

// retire closes a segment for writing when its seal, which ends at position end, is committed.
func (j *Journal) retire(s *segment, end Position) error {
	j.mu.Lock()
	done := s.sealed && s.base+uint64(s.end) == end
	j.mu.Unlock()
	if !done {
		return nil
	}
	f := s.f
	s.f = nil
	return f.Close()
}

// nearlyFull says whether a file of this size is worth keeping as the spare.
func nearlyFull(size, segSize int64) bool { return size <= segSize && size >= segSize-segSize/8 }

func (j *Journal) path(name string) string { return filepath.Join(j.o.Dir, name) }
