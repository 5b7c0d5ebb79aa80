package stream

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
)

// The functions in this file run before Start, on one goroutine. Only Repair changes files.

// Scan assigns the files in the directory to their streams.
func (s *Set) Scan() error {
	names, err := s.o.FS.List(s.o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		id, g, ok := parseName(name)
		if !ok {
			continue
		}
		g.path = filepath.Join(s.o.Dir, name)
		f, err := s.o.FS.Open(g.path)
		if err != nil {
			return err
		}
		g.size, err = f.Size()
		if f.Close(); err != nil {
			return err
		}
		l := s.Log(id)
		if n := len(l.segments); n > 0 && (l.segments[n-1].number >= g.number || l.segments[n-1].first > g.first) {
			return fmt.Errorf("stream segment %s overlaps %s; move away the file from another directory", g.path, l.segments[n-1].path)
		}
		l.segments, l.bytes = append(l.segments, g), l.bytes+g.size
	}
	return nil
}

// Recovery is what Recover found.
type Recovery struct {
	Definition []byte // nil if no segment has one
	Damaged    []Damage
	Missing    []string // segments whose predecessor is missing
}

// Recover finds the end of the stream and its tracked values. It reads from the newest segment with
// an intact state chunk, or with verifyAll from the oldest.
func (l *Log) Recover(verifyAll bool) (r Recovery, err error) {
	defer l.set.closeFiles()
	from := len(l.segments) - 1
	for ; from > 0; from-- {
		var c Chunk
		file := scanner{set: l.set, segment: l.segments[from]}
		at, err := file.findChunk(0, &c)
		if file.release(); err != nil {
			return r, err
		}
		if at == 0 && c.Kind == state && !verifyAll {
			break
		}
	}
	for i, s := range l.segments {
		if i > 0 && s.number != l.segments[i-1].number+1 {
			r.Missing = append(r.Missing, s.path)
		}
		if i >= from {
			if err := l.replay(i, &r); err != nil {
				return r, err
			}
		}
	}
	l.appended, l.tracked = l.committed, maps.Clone(l.stored)
	return r, nil
}

func (l *Log) replay(i int, r *Recovery) error {
	s := &l.segments[i]
	file := scanner{set: l.set, segment: *s}
	defer file.release()
	l.committed = end{next: s.first, timestamp: s.after, lastChunk: max(s.first, 1) - 1}
	for pos := int64(0); pos < s.size; {
		var c Chunk
		at, err := file.findChunk(pos, &c)
		if err != nil {
			return err
		}
		if at == pos {
			if c.Kind == state {
				r.Definition, l.stateSegment, l.stateSize = bytes.Clone(c.Data), s.number, c.size()
			}
			applyTrailer(l.stored, c.trailer)
			l.committed.pass(&c.Header)
			pos += c.size()
			continue
		}
		// Damage on one cluster node must not truncate every copy.
		if err := file.verifyReplica(); err != nil {
			return err
		}
		file.release() // the file may have been repaired since it was read
		if at, err = file.findChunk(pos, &c); err != nil {
			return err
		} else if at == pos {
			continue
		}
		synced, err := file.hasCommitAfter(pos)
		if err != nil {
			return err
		}
		if !synced && i == len(l.segments)-1 { // a torn tail, which was never confirmed
			l.bytes, s.size = l.bytes-(s.size-pos), pos
			break
		}
		r.Damaged, pos = append(r.Damaged, Damage{s.path, pos, at - pos}), at
	}
	return nil
}

// hasCommitAfter reports whether a commit began after pos, which proves that pos was fsynced.
func (s *scanner) hasCommitAfter(pos int64) (bool, error) {
	for next := pos; ; {
		at, h, err := s.findHeader(next)
		if err != nil || at == s.size || h.commit > pos {
			return h.commit > pos, err
		}
		next = at + h.size()
	}
}

// Repair cuts off torn tails. It also fsyncs what a killed process left in the page cache, because
// consumers will see it and duplicates of it will be confirmed.
func (s *Set) Repair() error {
	found := false
	for _, l := range s.Logs() {
		if l.deleted || len(l.segments) == 0 {
			continue
		}
		last := l.segments[len(l.segments)-1]
		f, err := s.o.FS.OpenWrite(last.path)
		if err == nil {
			err = finish(f, f.Truncate(last.size), true)
		}
		if err != nil {
			return fmt.Errorf("recover stream segment %s: %w", last.path, err)
		}
		found = true
	}
	if !found {
		return nil
	}
	return s.o.FS.SyncDir(s.o.Dir)
}
