package wal

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	pb "go.etcd.io/raft/v3/raftpb"
)

// spec/storage.md describes the layouts in this file.

const (
	magic       = "FireMQ-R"
	headerSize  = 80
	recordHead  = 24
	entryHead   = 17 // term, index and type
	hardSize    = 24
	markSize    = 24
	markFile    = "synced"
	tempFile    = "next.tmp"
	segmentName = "%016x.wal"
	alignment   = 8
)

var order = binary.LittleEndian

// seal appends the checksum of b.
func seal(b []byte) []byte { return order.AppendUint64(b, xxhash.Sum64(b)) }

// isSealed reports whether b starts with the size bytes of a result of seal.
func isSealed(b []byte, size int) bool {
	return len(b) >= size && order.Uint64(b[size-8:]) == xxhash.Sum64(b[:size-8])
}

func appendHard(b []byte, h *pb.HardState) []byte {
	b = order.AppendUint64(b, h.GetTerm())
	b = order.AppendUint64(b, h.GetVote())
	return order.AppendUint64(b, h.GetCommit())
}

func parseHard(b []byte) *pb.HardState {
	return &pb.HardState{Term: new(order.Uint64(b)), Vote: new(order.Uint64(b[8:])), Commit: new(order.Uint64(b[16:]))}
}

// header starts a segment.
type header struct {
	number  uint64
	salt    uint64 // random, so that neither a recycled file nor a message can pass as a record
	prevEnd int    // the previous segment has records up to here
	first   uint64 // earlier segments have no valid entry from this index on
	base    uint64 // the state that the log continues has at least this index
	hard    *pb.HardState
}

func (h *header) name() string { return fmt.Sprintf(segmentName, h.number) }

func (h *header) encode() []byte {
	b := []byte(magic)
	for _, field := range []uint64{h.number, h.salt, uint64(h.prevEnd), h.first, h.base} {
		b = order.AppendUint64(b, field)
	}
	return seal(appendHard(b, h.hard))
}

// parseHeader fails unless b starts with the header of the segment with that number.
func parseHeader(b []byte, number uint64) (header, bool) {
	if !isSealed(b, headerSize) || string(b[:8]) != magic || order.Uint64(b[8:]) != number {
		return header{}, false
	}
	return header{
		number: number, salt: order.Uint64(b[16:]), prevEnd: int(order.Uint64(b[24:])),
		first: order.Uint64(b[32:]), base: order.Uint64(b[40:]), hard: parseHard(b[48:]),
	}, true
}

// The kinds of record. A batch is any number of entries, followed by one hard state.
const (
	kindEntry = 1
	kindHard  = 2
)

type record struct {
	batch int // position of the first record of the same batch
	kind  uint32
	body  []byte
	next  int // position of the next record

	suspect bool // see Options.KeepSuspects
}

// entry identifies a record of kindEntry.
func (r record) entry() Base {
	return Base{Index: order.Uint64(r.body[8:]), Term: order.Uint64(r.body)}
}

func padded(n int) int { return (n + alignment - 1) &^ (alignment - 1) }

// tag lets a search for records skip most positions without hashing. It is never 0.
func (h *header) tag() uint32 { return uint32(h.salt) | 1 }

func (h *header) checksum(rec []byte, pos int) uint64 {
	return h.salted(xxhash.Sum64(rec[8:]), pos)
}

func (h *header) salted(sum uint64, pos int) uint64 { return sum ^ h.salt ^ uint64(pos) }

// writeRecord adds a record whose body is head followed by data.
func (h *header) writeRecord(w *pageWriter, batch int, kind uint32, head, data []byte) {
	pos, start, size := w.end(), len(w.buf), len(head)+len(data)
	b := order.AppendUint64(w.buf, 0)
	b = order.AppendUint32(b, h.tag())
	b = order.AppendUint32(b, uint32(batch))
	b = order.AppendUint32(b, uint32(size))
	b = order.AppendUint32(b, kind)
	w.buf = append(b, head...)
	sum := xxhash.New()
	sum.Write(w.buf[start+8:])
	sum.Write(data)
	order.PutUint64(w.buf[start:], h.salted(sum.Sum64(), pos))
	w.add(data)
	w.buf = append(w.buf, make([]byte, padded(size)-size)...)
}

// recordAt returns the record at pos of a segment's content, if there is a valid one.
func (h *header) recordAt(file []byte, pos int) (record, bool) {
	if pos+recordHead > len(file) || order.Uint32(file[pos+8:]) != h.tag() {
		return record{}, false
	}
	b := file[pos:]
	size := recordHead + int(order.Uint32(b[16:]))
	if size < recordHead || padded(size) > len(b) || order.Uint64(b) != h.checksum(b[:size], pos) {
		return record{}, false
	}
	r := record{batch: int(order.Uint32(b[12:])), kind: order.Uint32(b[20:]), body: b[recordHead:size], next: pos + padded(size)}
	return r, r.kind == kindEntry && len(r.body) >= entryHead || r.kind == kindHard && len(r.body) == hardSize
}

func appendEntryHead(b []byte, e *pb.Entry) []byte {
	b = order.AppendUint64(b, e.GetTerm())
	b = order.AppendUint64(b, e.GetIndex())
	return append(b, byte(e.GetType()))
}

func parseEntry(b []byte) *pb.Entry {
	return &pb.Entry{
		Term: new(order.Uint64(b)), Index: new(order.Uint64(b[8:])), Type: pb.EntryType(b[16]).Enum(),
		Data: slices.Clone(b[entryHead:]),
	}
}

// mark is a position up to which the log has been synced. It is stored outside the segments, so
// that it shows a log that lost its end.
type mark struct {
	segment uint64
	end     int
}

func (m mark) encode(b []byte) []byte {
	return seal(order.AppendUint64(order.AppendUint64(b[:0], m.segment), uint64(m.end)))
}

func parseMark(b []byte) (mark, bool) {
	if !isSealed(b, markSize) {
		return mark{}, false
	}
	return mark{segment: order.Uint64(b), end: int(order.Uint64(b[8:]))}, true
}
