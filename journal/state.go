package journal

// StateReplay is an optional extension of Replay. A Replay without it skips state records.
type StateReplay interface {
	// State receives the body of a state record, in log order with all other records. The body
	// is valid during the call only.
	State(pos Position, body []byte) error
}

// AppendState appends per-queue state that is opaque to the journal. The body is copied.
//
// The record pins no segment. Until Summarized has passed it, it outlives every earlier
// record, but not a later copy of one (Move). Records before a checkpoint are not replayed.
// Lock is held.
func (j *Journal) AppendState(body []byte) Position {
	rec, pos := j.place(recordHead+len(body), 0)
	if rec == nil {
		return pos
	}
	copy(rec[recordHead:], body)
	putHead(rec, j.start, kindState, 0)
	return pos
}

// State adds a state record to the batch; see Journal.AppendState.
func (b *Batch) State(body []byte) {
	copy(b.add(kindState, 0, recordHead+len(body))[recordHead:], body)
}
