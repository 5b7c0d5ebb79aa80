package wal

// With Options.Restore, Read passes damage that provably loses nothing. It changes no file, so later
// calls do the same until the segment is released.

// restoreAt repairs the entry at pos in the segment's content. The record's checksum proves the result.
func (h *header) restoreAt(file []byte, pos int, restore func(index uint64, data []byte)) (record, bool) {
	body := pos + recordHead
	if body+entryHead > len(file) || order.Uint32(file[pos+8:]) != h.tag() {
		return record{}, false
	}
	size := int(order.Uint32(file[pos+16:]))
	if size < entryHead || size > len(file)-body {
		return record{}, false
	}
	restore(order.Uint64(file[body+8:]), file[body+entryHead:body+size])
	return h.recordAt(file, pos)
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
