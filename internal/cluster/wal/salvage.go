package wal

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// With Options.Restore, Read passes damage that provably loses nothing. It changes no file, so later
// calls do the same until the segment is released.

// uncheckedAt returns the entry at pos, whatever its checksum.
func (h *header) uncheckedAt(file []byte, pos int) (record, bool) {
	body := pos + recordHead
	if body+entryHead > len(file) || order.Uint32(file[pos+8:]) != h.tag() || order.Uint32(file[pos+20:]) != kindEntry {
		return record{}, false
	}
	size := int(order.Uint32(file[pos+16:]))
	if size < entryHead || size > len(file)-body {
		return record{}, false
	}
	batch := int(order.Uint32(file[pos+12:]))
	return record{batch: batch, kind: kindEntry, body: file[body : body+size], next: body + padded(size), suspect: true}, true
}

// restoreAt repairs the entry at pos in the segment's content. The record's checksum proves the result.
func (h *header) restoreAt(file []byte, pos int, restore func(index uint64, data []byte)) (record, bool) {
	r, ok := h.uncheckedAt(file, pos)
	if !ok {
		return record{}, false
	}
	original := slices.Clone(r.body)
	restore(r.entry().Index, r.body[entryHead:])
	restored, ok := h.recordAt(file, pos)
	if !ok {
		copy(r.body, original) // with a wrong size, the body covers intact records
	}
	return restored, ok
}

// suspectAt returns the damaged entry at pos if it continues the term of the previous one, and ends
// where another record of its batch begins.
func (h *header) suspectAt(file []byte, pos int, previous Base) (record, bool) {
	r, ok := h.uncheckedAt(file, pos)
	if !ok || r.entry() != (Base{previous.Index + 1, previous.Term}) {
		return record{}, false
	}
	next, ok := h.recordAt(file, r.next)
	if !ok {
		next, ok = h.uncheckedAt(file, r.next)
	}
	// A wrong size could also swallow whole records.
	for inner := pos + recordHead; ok && inner < r.next; inner += alignment {
		_, swallowed := h.recordAt(file, inner)
		ok = !swallowed
	}
	return r, ok && next.batch == r.batch && len(r.body) > entryHead && pb.EntryType(r.body[16]) == pb.EntryNormal
}

// hasBatchAfter reports whether a later batch proves that this one was synced.
func (h *header) hasBatchAfter(file []byte, batch int) bool {
	for pos := batch; pos+recordHead <= len(file); pos += alignment {
		if r, ok := h.recordAt(file, pos); ok && r.batch > batch {
			return true
		}
	}
	return false
}

// supersedingRecord finds the first intact entry after pos, if it makes all earlier records irrelevant.
// That needs an index of at most next, and a complete batch, whose end has the term and the vote.
func (h *header) supersedingRecord(file []byte, pos int, next uint64) (record, bool) {
	for ; pos+recordHead <= len(file); pos += alignment {
		first, ok := h.recordAt(file, pos)
		if !ok || first.kind != kindEntry {
			continue
		}
		if order.Uint64(first.body[8:]) > next {
			break
		}
		for r := first; ok && r.batch == first.batch; r, ok = h.recordAt(file, r.next) {
			if r.kind == kindHard {
				return first, true
			}
		}
	}
	return record{}, false
}
