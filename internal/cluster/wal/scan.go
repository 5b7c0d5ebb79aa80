package wal

import (
	"errors"
	"io/fs"
	"math"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Found is an entry of a log that may be damaged.
type Found struct {
	*pb.Entry
	// Suspect means that the entry has a wrong checksum; see Options.KeepSuspects.
	Suspect bool
}

// Scan visits the readable entries of all segments in the order of writing. Each replaces the earlier
// ones from its index on. Unlike Read, Scan includes incomplete batches and the entries before the
// base, and it continues after damage. A member must therefore never vote with its result.
func Scan(o Options, visit func(Found) error) error {
	names, err := o.FS.List(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s := scanner{o: o, visit: visit}
	for _, number := range segmentNumbers(names) {
		file, err := o.readFile(o.segmentPath(number), math.MaxUint32)
		if err != nil {
			return err
		}
		if err := s.scanSegment(file, number); err != nil {
			return err
		}
	}
	return nil
}

type scanner struct {
	o     Options
	visit func(Found) error

	previous Base   // the last entry
	commit   uint64 // the highest so far
}

func (s *scanner) scanSegment(file []byte, number uint64) error {
	h, ok := parseHeader(file, number)
	if !ok {
		h.salt = saltOfFirstRecord(file)
	}
	for pos := headerSize; pos+recordHead <= len(file); {
		r, ok := h.recordAt(file, pos)
		if !ok && s.o.Restore != nil {
			r, ok = h.restoreAt(file, pos, s.o.Restore)
		}
		if !ok && s.o.KeepSuspects {
			r, ok = h.suspectAt(file, pos, s.previous)
		}
		if !ok {
			pos += alignment
			continue
		}
		pos = r.next
		if err := s.add(r); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) add(r record) error {
	if r.kind == kindHard {
		s.commit = max(s.commit, parseHard(r.body).GetCommit())
		return nil
	}
	// A committed entry is never replaced, so this is the old content of a reused file.
	if r.entry().Index <= s.commit {
		return nil
	}
	s.previous = r.entry()
	return s.visit(Found{Entry: parseEntry(r.body), Suspect: r.suspect})
}

// saltOfFirstRecord solves a record's checksum for the salt. A wrong result matches no record's tag.
func saltOfFirstRecord(file []byte) uint64 {
	if len(file) < headerSize+recordHead {
		return 0
	}
	b := file[headerSize:]
	size := min(int64(len(b)), recordHead+int64(order.Uint32(b[16:])))
	return order.Uint64(b) ^ new(header).checksum(b[:size], headerSize)
}
