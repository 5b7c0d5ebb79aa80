package wal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// This file reads the log of directory format 3, which etcd's WAL package wrote. That package's own
// reader takes a zeroed block or a wrong length for the end of the log.
//
// A frame is a length word and a protobuf record, padded to 8 bytes. A record has a type, data, and
// the CRC-32C of all data so far. Each write ends with a hard state. The last file is preallocated
// with zeros.

const (
	legacyName = "%016x-%016x.wal" // sequence number and first index
	sectorSize = 512

	legacyEntry    = 2
	legacyHard     = 3
	legacyChecksum = 4 // starts a file with the CRC of the earlier ones
	legacySnapshot = 5

	maxLegacyHardFrame = 64
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func parseLegacyName(name string) (sequence, first uint64, ok bool) {
	_, err := fmt.Sscanf(name, legacyName, &sequence, &first)
	return sequence, first, err == nil
}

// isLegacy also matches the copy that a repair left beside a file.
func isLegacy(name string) bool {
	_, _, ok := parseLegacyName(name)
	return ok || name == "0.tmp" || name == "1.tmp" // the preallocated next file
}

// convert rewrites a legacy log and returns its new content. It may be repeated after a crash.
func convert(o Options, c *Content) (*Content, error) {
	leftover := func(name string) bool { return name == "0.tmp" || name == "1.tmp" || !isLegacy(name) }
	if err := removeAll(o, leftover); err != nil {
		return nil, err
	}
	if err := create(o, c); err != nil {
		return nil, err
	}
	return Read(o, c.base)
}

func (c *Content) readLegacy(o Options, names []string) error {
	var needed []string
	for _, name := range slices.Backward(names) {
		sequence, first, ok := parseLegacyName(name)
		if !ok || name != fmt.Sprintf(legacyName, sequence, first) {
			continue
		}
		needed = append(needed, o.path(name))
		if first <= c.base.Index {
			return c.readLegacyFiles(o, needed)
		}
	}
	return damaged("the file with entry %d is missing from %s", c.base.Index+1, o.Dir)
}

func (c *Content) readLegacyFiles(o Options, newestFirst []string) error {
	var sum uint32
	for i, path := range slices.Backward(newestFirst) {
		file, err := o.readFile(path, math.MaxUint32)
		if err != nil {
			return err
		}
		pos, err := c.addLegacy(file, &sum)
		switch used := len(bytes.TrimRight(file, "\x00")); {
		case err != nil:
			return err
		case pos > 0 && used <= pos:
		case pos > 0 && i == 0 && isTorn(file, pos, used):
			c.Torn = fmt.Sprintf("%s at offset %d", path, pos)
		default:
			return damaged("%s has an invalid record at offset %d", path, pos)
		}
	}
	return nil
}

// addLegacy adds the valid records at the start of a file, and returns their end. sum is the CRC of
// the data before the file, or 0 if that is unknown.
func (c *Content) addLegacy(file []byte, sum *uint32) (pos int, err error) {
	for err == nil {
		r, next, ok := legacyRecordAt(file, pos)
		want := crc32.Update(*sum, castagnoli, r.data)
		if r.kind == legacyChecksum && pos == 0 && *sum == 0 {
			want = r.sum
		}
		if !ok || r.sum != want {
			break
		}
		switch e := new(pb.Entry); {
		case r.kind == legacyEntry && proto.Unmarshal(r.data, e) == nil:
			err = c.add(e)
		case r.kind == legacyHard && proto.Unmarshal(r.data, c.Hard) == nil:
		case r.kind == legacySnapshot:
			c.Entries = nil
		case len(r.data) > 0: // the checksum does not cover the type
			return pos, nil
		}
		*sum, pos = want, next
	}
	return pos, err
}

// isTorn reports whether the invalid record at pos is the start of an interrupted write: zeros begin
// before its last sector, and no later write has left its hard state. Anything else counts as damage,
// which a member can repair from its peers.
func isTorn(file []byte, pos, used int) bool {
	_, end, _ := legacyRecordAt(file, pos)
	if used > (end-1)&^(sectorSize-1) {
		return false
	}
	for at := pos + alignment; at < used; at += alignment {
		r, _, ok := legacyRecordAt(file[:min(len(file), at+maxLegacyHardFrame)], at)
		if ok && r.kind == legacyHard {
			return false
		}
	}
	return true
}

type legacyRecord struct {
	kind uint64
	sum  uint32
	data []byte
}

// legacyRecordAt parses a frame without verifying it. next is where its length says that it ends.
func legacyRecordAt(file []byte, pos int) (r legacyRecord, next int, ok bool) {
	if pos+8 > len(file) {
		return r, pos + 8, false
	}
	size := int(order.Uint64(file[pos:]) & math.MaxInt32)
	next = pos + 8 + padded(size)
	if size == 0 || next > len(file) {
		return r, next, false
	}
	for b := file[pos+8:][:size]; len(b) > 0; {
		field, wireType, n := protowire.ConsumeTag(b)
		if n < 0 {
			return r, next, false
		}
		b = b[n:]
		switch {
		case field == 1 && wireType == protowire.VarintType:
			r.kind, n = protowire.ConsumeVarint(b)
		case field == 2 && wireType == protowire.VarintType:
			var sum uint64
			sum, n = protowire.ConsumeVarint(b)
			r.sum = uint32(sum)
		case field == 3 && wireType == protowire.BytesType:
			r.data, n = protowire.ConsumeBytes(b)
		default:
			n = -1
		}
		if n < 0 {
			return r, next, false
		}
		b = b[n:]
	}
	return r, next, true
}
