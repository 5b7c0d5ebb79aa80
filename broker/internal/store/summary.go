package store

import (
	"maps"
	"math"
	"math/bits"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/journal"
)

// A summary replaces all earlier settle and state records, so that the journal can free a segment
// although an older one stays. It consists of state items:
//
//	stateSummary    its position, and the segments that it describes
//	stateDelivered  for each sealed mark
//	stateMessage    for each message whose state has changed, or its shorter or longer forms
//	trash.StateItem for the messages in the trash
//	stateRemoved    the gaps between the live messages of all queues
//
// Each item is true by itself, and none adds a message. A torn or damaged summary can therefore only
// bring settled messages back.

// summaryRecordBytes is the size at which a summary continues in another record.
const summaryRecordBytes = 64 << 10

// messageID orders the messages of all queues.
type messageID struct{ queue, seq uint64 }

// appendAfter encodes id relative to the preceding one.
func (id messageID) appendAfter(dst []byte, previous messageID) []byte {
	if id.queue != previous.queue {
		previous.seq = 0
	}
	return uvarint.Append(dst, id.queue-previous.queue, id.seq-previous.seq)
}

func readMessageID(in *uvarint.Reader, previous messageID) messageID {
	queues, seqs := in.Next(), in.Next()
	if queues != 0 {
		previous.seq = 0
	}
	id := messageID{previous.queue + queues, previous.seq + seqs}
	in.Malformed = in.Malformed || id.queue < previous.queue || id.seq < previous.seq
	return id
}

// summaryEncoder takes the queues in ascending id.
type summaryEncoder struct {
	pos      Position
	extended bool // see dataformat.Retries
	records  [][]byte
	states   []byte
	removed  []byte
	encoded  messageID // the last one in removed
	next     messageID // follows the last live message
}

func (e *summaryEncoder) addQueue(q *QueueState) {
	// Priorities and delays put the entries in any order. A bitmap sorts them in little memory.
	live := map[uint64]uint64{}
	var index, word uint64
	q.eachBlock(func(packed []byte, entries []queue.Entry) {
		start := len(e.states)
		for i := range entries {
			entry := &entries[i]
			if entry.Transient {
				continue
			}
			if entry.Seq/64 != index {
				live[index] |= word
				index, word = entry.Seq/64, 0
			}
			word |= 1 << (entry.Seq % 64)
			if s := entry.State(); needsRecord(s, q.quorum) {
				e.states = appendMessageState(e.states, messageID{q.id, entry.Seq}, s, e.extended)
			}
		}
		if e.extended && len(packed) < len(e.states)-start {
			e.states = append(uvarint.Append(e.states[:start], stateBlock, q.id), packed...)
		}
		e.states = e.cut(e.states, summaryRecordBytes)
	})
	live[index] |= word
	for _, index := range slices.Sorted(maps.Keys(live)) {
		for word := live[index]; word != 0; {
			first := bits.TrailingZeros64(word)
			end := first + bits.TrailingZeros64(^(word >> first))
			e.removeUpTo(messageID{q.id, index*64 + uint64(first)})
			e.next = messageID{q.id, index*64 + uint64(end)}
			word = word >> end << end
		}
	}
}

// removeUpTo adds the gap that ends before a live message.
func (e *summaryEncoder) removeUpTo(end messageID) {
	if end == e.next {
		return
	}
	if e.removed == nil {
		e.removed, e.encoded = uvarint.Append(nil, stateRemoved, e.pos), messageID{}
	}
	e.removed = e.next.appendAfter(e.removed, e.encoded)
	e.removed = end.appendAfter(e.removed, e.next)
	e.removed, e.encoded = e.cut(e.removed, summaryRecordBytes), end
}

// cut makes a record of items that have reached size bytes, and returns those that remain.
func (e *summaryEncoder) cut(items []byte, size int) []byte {
	if len(items) < size {
		return items
	}
	e.records = append(e.records, items)
	return nil
}

func (e *summaryEncoder) finish() (records [][]byte, size int64) {
	e.removeUpTo(messageID{queue: math.MaxUint64})
	e.cut(e.states, 1)
	e.cut(e.removed, 1)
	for _, r := range e.records {
		size += int64(len(r))
	}
	return e.records, size
}

// beginSummary returns the summary's position.
func (s *Store) beginSummary() Position {
	s.j.Lock()
	defer s.j.Unlock()
	pos, segments := s.j.End(), s.j.Segments()
	item := uvarint.Append(nil, stateSummary, pos, uint64(len(segments)))
	for _, r := range segments {
		item = uvarint.Append(item, r.First, r.Last-r.First)
	}
	s.j.AppendState(item)
	return pos
}

// prepareSummary begins a summary and encodes the rest. Maintenance is held until commitSummary has
// returned, because no record may move.
func (s *Store) prepareSummary() (records [][]byte, pos Position, size int64, err error) {
	e := summaryEncoder{pos: s.beginSummary(), extended: s.extended()}
	queues, err := s.capture(QueueState{before: e.pos})
	if err != nil {
		return nil, 0, 0, err
	}
	e.records = encodeMarks(queues)
	for _, q := range queues {
		if len(q.blocks) > 0 {
			e.addQueue(q)
		}
	}
	records, size = e.finish()
	if !s.j.CanMove(size) || !s.affords(size) {
		err = errNoSpace
	}
	return records, e.pos, size, err
}

func (s *Store) commitSummary(records [][]byte, pos Position) error {
	if s.streams != nil { // a message that has moved to a stream must be there before it is gone
		s.j.Lock()
		streamJournal{s}.Seal()
		s.j.Unlock()
	}
	for window := range slices.Chunk(records, int(s.options.Backlog.Step()/summaryRecordBytes)) {
		var last Position
		for _, record := range window {
			last = s.appendState(record)
		}
		// Every bulk load causes summaries and no client waits for one, so this omits NoteWait.
		if err := s.j.Sync(last); err != nil {
			return err
		}
	}
	s.j.Summarized(pos)
	return nil
}

// replayedSummary is the last stateSummary item of a replay.
type replayedSummary struct {
	pos      Position
	segments journal.SegmentSet
	queues   []uint64 // the ids of those tracked at that point, ascending
}

func (r *Replay) beginSummary(in *uvarint.Reader) {
	r.summary = replayedSummary{pos: in.Next(), queues: slices.Sorted(maps.Keys(r.backlogs))}
	for n := in.Next(); n > 0 && !in.Malformed; n-- {
		first := in.Next()
		r.summary.segments = append(r.summary.segments, journal.SegmentRange{First: first, Last: first + in.Next()})
	}
	// The records that ended a clean stop or unsealed a mark may have been freed.
	r.stoppedAt = 0
	for _, q := range r.backlogs {
		q.mark = Mark{}
	}
}

// replayRemoved applies a stateRemoved item, which takes the rest of its record.
func (r *Replay) replayRemoved(in *uvarint.Reader) {
	if in.Next() != r.summary.pos { // the record that began this summary is gone
		in.Rest = nil
		return
	}
	gaps := map[uint64][]seqRange{}
	for end := (messageID{}); len(in.Rest) > 0; {
		from := readMessageID(in, end)
		end = readMessageID(in, from)
		if in.Malformed {
			return
		}
		i, _ := slices.BinarySearch(r.summary.queues, from.queue)
		for _, id := range r.summary.queues[i:] {
			if id > end.queue || id == end.queue && end.seq == 0 {
				break
			}
			gap := seqRange{0, math.MaxUint64}
			if id == from.queue {
				gap.first = from.seq
			}
			if id == end.queue {
				gap.last = end.seq - 1
			}
			gaps[id] = append(gaps[id], gap)
		}
	}
	for id, list := range gaps {
		if q := r.backlogs[id]; q != nil {
			q.removeIf(list, r.summarizes)
		}
	}
}

// summarizes reports whether the summary knew the record at pos. It did not know a segment that was
// missing at the time and has been put back.
func (r *Replay) summarizes(pos Position) bool {
	number := r.j.SegmentOf(pos)
	return pos < r.summary.pos && (number == 0 || r.summary.segments.Contains(number))
}

// dropSettledKeys keeps the de-duplication keys of the messages that are still in the queue. A
// summary does not name the settled messages, whose keys a settle record would have removed.
func (q *Backlog) dropSettledKeys() {
	all := q.keys
	q.keys = nil
	for e := range q.all() {
		if key, found := all[e.Seq]; found {
			q.addKey(key)
		}
	}
}
