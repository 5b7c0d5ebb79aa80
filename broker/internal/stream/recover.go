package stream

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/vfs"
)

// The functions in this file and in salvage.go run before Start, on one goroutine. Only Repair
// changes files.

// recovery is the state of a Set before Start.
type recovery struct {
	damagedAt uint64 // the last journal position at which stream records may be lost
	repairs   []repair
}

// repair cuts a file to a size and fsyncs it, or removes it.
type repair struct {
	path   string
	size   int64
	remove bool
	// unproven is the number of bytes before size that no fsync is known to cover. They are intact chunks.
	unproven int64
}

// JournalDamaged reports that the journal has lost records at pos, or anywhere if pos is 0.
func (s *Set) JournalDamaged(pos uint64) {
	s.damagedAt = max(s.damagedAt, cmp.Or(pos, math.MaxUint64))
}

// Scan assigns the files in the directory to their streams.
func (s *Set) Scan() error {
	names, err := s.o.FS.List(s.o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	sizes := map[string]int64{}
	for _, name := range names {
		if strings.HasSuffix(name, temporarySuffix) {
			s.repairs = append(s.repairs, repair{path: filepath.Join(s.o.Dir, name), remove: true})
		}
		if _, _, ok := parseName(name); !ok {
			continue
		}
		f, err := s.o.FS.Open(filepath.Join(s.o.Dir, name))
		if err != nil {
			return err
		}
		sizes[name], err = f.Size()
		f.Close()
		if err != nil {
			return err
		}
	}
	if err := s.scanOffloaded(sizes); err != nil {
		return err
	}
	for _, name := range names {
		if size, isSegment := sizes[name]; isSegment {
			id, g, _ := parseName(name)
			g.size = size
			s.Log(id).addFile(g)
		}
	}
	return nil
}

func (l *Log) addFile(g segment) {
	l.segments, l.created = append(l.segments, g), max(l.created, g.number)
	l.countOffloaded(&g, 1)
}

// Recovery is what Recover found.
type Recovery struct {
	Definition []byte // nil if neither the journal nor a segment has one
	Damaged    []Damage
	Skipped    uint64 // offsets left unused because the journal is damaged
}

// Recover restores the stream from the journal's records and the files that Scan found. It reads
// no file if the two agree, unless verifyAll is set.
func (l *Log) Recover(verifyAll bool) (r Recovery, err error) {
	defer l.set.closeFiles()
	j := l.replayed
	l.replayed = nil
	// Without lost records, the journal alone says what is committed.
	exact := j != nil && j.completeAt > l.set.damagedAt && int64(len(j.tail)) == j.unstored
	l.dropSuperseded()
	var expected []int64
	if j == nil {
		expected = make([]int64, len(l.segments))
	} else {
		r.Definition = j.definition
		adopted, complete := j.adopt(l.segments)
		exact = exact && complete && j.storesOffloaded(l.segments)
		expected = l.compare(j, exact, &r)
		l.described = l.described && !adopted
	}
	if err := l.locate(); err != nil {
		return r, err
	}
	intact := exact && len(r.Damaged) == 0
	if !intact || verifyAll {
		if err := l.scan(expected, j == nil, verifyAll, &r); err != nil {
			return r, err
		}
	}
	if intact {
		l.resume(j)
	} else {
		l.salvage(j, &r)
	}
	l.appended.start, l.appended.pending = l.tracked[startKey], l.transactions.pending()
	if len(l.segments) > 0 {
		l.transactions.forgetAborted(l.segments[0].first)
	}
	l.loadGaps()
	l.resumeCompaction()
	l.account()
	l.commit(l.appended)
	l.sealed, l.promised = l.appended.at, l.stored
	if l.described {
		l.recorded = l.stored
	}
	return r, nil
}

// compare reports the files that are missing or shorter than the journal expects. If the journal
// is exact, it gives up what was written without being recorded. It returns the expected size of
// each remaining file.
func (l *Log) compare(j *replayed, exact bool, r *Recovery) (expected []int64) {
	stored := layOut(j.segments) - j.unstored
	found := make([]bool, len(j.segments))
	files := l.segments
	l.segments, l.described = files[:0], exact
	l.lastExpired, l.lastNumber = j.lastExpired, j.lastExpired
	if n := len(j.segments); n > 0 {
		l.lastNumber = j.segments[n-1].number
	}
	for _, f := range files {
		i, listed := slices.BinarySearchFunc(j.segments, f.number, compareNumber)
		want, unrecorded := int64(0), listed || f.number > l.lastNumber
		if listed && j.segments[i].sameFile(&f) {
			s := &j.segments[i]
			found[i], want, f.skipped = true, s.below(stored), s.skipped
			unrecorded = want < s.size || s.number == l.lastNumber
		}
		switch {
		case f.number <= l.lastExpired:
			l.expired = append(l.expired, l.path(&f))
			continue
		case f.size < want:
			r.Damaged = append(r.Damaged, Damage{l.path(&f), f.size, want - f.size, shortSegment + j.offsets(i, i+1)})
		case !exact:
		case unrecorded && want == 0:
			l.set.repairs = append(l.set.repairs, repair{path: l.path(&f), remove: true})
			continue
		case unrecorded && f.size > want:
			f.size = want
			l.set.repairs = append(l.set.repairs, repair{path: l.path(&f), size: want})
		case f.size > want: // put back by an operator
			l.described = false
		}
		l.segments, expected = append(l.segments, f), append(expected, want)
	}
	l.reportMissing(j, found, stored, r)
	return expected
}

// reportMissing reports each run of missing files once.
func (l *Log) reportMissing(j *replayed, found []bool, stored int64, r *Recovery) {
	for i := 0; i < len(j.segments); i++ {
		from, bytes := i, int64(0)
		for ; i < len(j.segments) && !found[i] && j.segments[i].base < stored; i++ {
			bytes += j.segments[i].below(stored)
		}
		if bytes == 0 {
			continue
		}
		first, reason := &j.segments[from], "the stream segment is missing"
		if i-from > 1 {
			reason = fmt.Sprintf("stream segments %d to %d are missing", first.number, j.segments[i-1].number)
		}
		r.Damaged = append(r.Damaged, Damage{l.path(first), 0, bytes, reason + j.offsets(from, i)})
	}
}

// offsets describes the stream offsets in j.segments[from:to], for a report.
func (r *replayed) offsets(from, to int) string {
	first, next := r.segments[from].first, r.end.next
	if to < len(r.segments) {
		next = r.segments[to].first - r.segments[to].skipped
	}
	if next <= first {
		return ""
	}
	return fmt.Sprintf("; stream offsets %d to %d may be lost", first, next-1)
}

// layOut gives consecutive addresses to segments, and returns the address after them.
func layOut(segments []segment) (end int64) {
	for i := range segments {
		segments[i].base = end
		end += segments[i].size
	}
	return end
}

// locate makes the files in l.segments the whole content of the stream.
func (l *Log) locate() error {
	l.skipped = 0
	for i := 1; i < len(l.segments); i++ {
		s, before := &l.segments[i], &l.segments[i-1]
		if before.number >= s.firstNumber() || before.first > s.first {
			return fmt.Errorf("stream segment %s overlaps %s; move away the file from another directory",
				l.path(s), l.path(before))
		}
		l.skipped += s.skipped
	}
	if n := len(l.segments); n > 0 {
		l.lastNumber = max(l.lastNumber, l.segments[n-1].number)
	}
	l.offloaded = offloadState{}
	for i := range l.segments {
		l.countOffloaded(&l.segments[i], 1)
	}
	size := layOut(l.segments)
	l.appended.at, l.committed.at, l.stored, l.counted = size, size, size, size
	return nil
}

// resume adds what the journal has beyond the files.
func (l *Log) resume(j *replayed) {
	stored, tail := layOut(j.segments)-j.unstored, j.tail
	for _, s := range j.segments {
		inFile := s.below(stored)
		if inFile == s.size {
			continue
		}
		b := l.newBlock(l.appended.at, int(s.size-inFile), inFile == 0)
		b.buf.B, tail = append(b.buf.B, tail[:s.size-inFile]...), tail[s.size-inFile:]
		l.blocks = append(l.blocks, b)
		if inFile > 0 {
			l.segments = l.segments[:len(l.segments)-1]
		} else if len(l.segments) > 0 {
			l.skipped += s.skipped
		}
		s.base = b.at - inFile
		l.segments, l.appended.at = append(l.segments, s), b.end()
	}
	j.end.at = l.appended.at
	l.appended, l.tracking, l.known = j.end, j.tracking, true
	if n := len(l.segments); n > 0 {
		l.stateSegment = l.segments[n-1].number
	}
	if !l.described {
		l.markDirty()
	}
}

// Repair removes what was written without being committed. For a stream that was recovered from
// its files, it also writes again what an earlier process may have left only in the page cache,
// because consumers will see it and duplicates of it will be confirmed.
func (s *Set) Repair() error {
	if s.o.Tier != nil {
		if err := s.o.Tier.Index.Repair(); err != nil {
			return fmt.Errorf("recover the index of offloaded segments: %w", err)
		}
	}
	err := inParallel(len(s.repairs), func(i int) error {
		if err := s.repair(s.repairs[i]); err != nil {
			return fmt.Errorf("recover stream segment %s: %w", s.repairs[i].path, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Even without a repair, an earlier process may have renamed a compacted file and not synced that.
	if err := s.o.FS.SyncDir(s.o.Dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *Set) repair(r repair) error {
	if r.remove {
		return s.o.FS.Remove(r.path)
	}
	if r.unproven > 0 {
		from := r.size - r.unproven
		unchanged := func(content *io.SectionReader) bool {
			return IntactUpTo(filepath.Base(r.path), content, from) >= r.size
		}
		if err := vfs.Rewrite(s.o.FS, r.path, vfs.Unproven{From: from, To: r.size, Intact: unchanged}); err != nil {
			return err
		}
	}
	f, err := s.o.FS.OpenWrite(r.path)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size > r.size {
		err = f.Truncate(r.size)
	}
	return cmp.Or(err, finish(f, err == nil))
}
