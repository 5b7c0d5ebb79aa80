package store

import (
	"time"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/journal"
)

// Target is a message's place in one queue.
type Target = journal.Target

const (
	// MaxAtomicBytes limits the publishes of an atomic batch. The rest of the record holds its stream
	// data and over five million settled ranges; any further ones follow it and are not atomic.
	MaxAtomicBytes = journal.MaxRecord / 2
	// maxAtomicMarks is likewise the size of over five million marks of the trash.
	maxAtomicMarks = 32 << 20
	// minSegmentShift: positions that agree above this bit are in the same segment.
	minSegmentShift = 13
	// maxReused is the largest capacity that a batch's slices keep after Append.
	maxReused = 1 << 14
)

// Batch collects records so that the journal is locked once for all of them. It belongs to one
// goroutine, and Append resets it for reuse.
type Batch struct {
	// Atomic makes a crash keep all publishes and settlements of the batch, or none.
	Atomic bool
	// HasKeys keeps the publishes until the next checkpoint, because their de-duplication keys
	// outlive the messages.
	HasKeys bool
	// FollowsStreams says that streams have received some of the publishes too.
	FollowsStreams bool
	// Acked marks settlements that come from acks. Alone, they do not start a commit at once.
	Acked bool
	// AckAge is the time for which those acks may have waited in the socket.
	AckAge time.Duration

	fill journal.Fill

	publishes []publish
	streamed  []streamed
	markers   []marker
	settled   []settledRange
	states    []stateChange
	marks     trash.MarkWriter
	items     []byte // scratch for encoding states
}

type stateChange struct {
	messageID
	queue.State
}

type publish struct {
	msg     *message.Message
	targets []Target
	early   bool
}

// settledRange is a run of sequence numbers whose publish records are in one segment.
type settledRange struct {
	queue, first, last uint64
	pos                Position
	weight             int64
}

// Publish adds a message and takes over one reference to it. targets must stay unchanged until
// Append, which sets the message's position.
func (b *Batch) Publish(m *message.Message, targets []Target) {
	b.publishes = append(b.publishes, publish{m, targets, false})
}

// PublishEarly is Publish, and Append marks the message as Early. An atomic batch marks none.
func (b *Batch) PublishEarly(m *message.Message, targets []Target) {
	b.publishes = append(b.publishes, publish{m, targets, true})
}

// HasPublishes reports whether Publish or PublishToStream was called since the last Append.
func (b *Batch) HasPublishes() bool { return len(b.publishes)+len(b.streamed) > 0 }

// Settle records that a journaled entry has left the queue with the given id.
func (b *Batch) Settle(id uint64, e *queue.Entry) {
	pos := e.Position()
	if n := len(b.settled); n > 0 {
		r := &b.settled[n-1]
		if r.queue == id && r.last+1 == e.Seq && r.pos>>minSegmentShift == pos>>minSegmentShift {
			r.last, r.weight = e.Seq, r.weight+weight(e.Size)
			return
		}
	}
	b.settled = append(b.settled, settledRange{id, e.Seq, e.Seq, pos, weight(e.Size)})
}

// SetState records a queued message's new state.
func (b *Batch) SetState(id, seq uint64, s queue.State) {
	b.states = append(b.states, stateChange{messageID{id, seq}, s})
}

// Append writes the batch and returns the position of its last record, or 0 if it is empty.
func (s *Store) Append(b *Batch) (last Position) { return s.AppendLate(b, nil) }

// Wakeup starts the commit of a batch.
type Wakeup = procs.Wakeup

// AppendLate is Append. If owed is not nil, it can leave the start of the commit to the caller; see
// unlockAndFillLate in package journal.
func (s *Store) AppendLate(b *Batch, owed *Wakeup) (last Position) {
	atomic, hasKeys, acked, ackAge := b.Atomic, b.HasKeys, b.Acked, b.AckAge
	followsStreams := b.FollowsStreams
	b.Atomic, b.HasKeys, b.FollowsStreams, b.Acked, b.AckAge = false, false, false, false, 0
	if !b.HasPublishes() && len(b.settled)+len(b.states)+len(b.markers)+b.marks.Len() == 0 {
		return 0
	}
	j, publishes, settled := s.j, b.publishes, b.settled
	if len(b.streamed)+len(b.markers) > 0 || atomic && len(publishes)+len(settled)+b.marks.Len() > 0 {
		last, settled = s.appendAtomic(b, hasKeys)
		publishes = nil
	}
	extended := len(b.states) > 0 && s.extended()
	for _, c := range b.states {
		b.items = appendMessageState(b.items, c.messageID, c.State, extended)
	}
	if b.marks.Len() > 0 {
		b.items = append(b.items, b.marks.Flush()...)
	}
	var head [maxHeadSize]byte
	j.Lock()
	if followsStreams && len(publishes) > 0 && s.streams != nil {
		// Stream records otherwise end the commit. A crash keeps a prefix of it, and must not leave a
		// message in a queue that its stream lacks.
		streamJournal{s}.Seal()
	}
	for _, p := range publishes {
		last = j.Reserve(&b.fill, p.targets, weight(uint32(len(p.msg.Body()))), encodeHead(&head, p.msg), p.msg.Buf())
		if p.early {
			private.Of(p.msg).SetEarlyPosition(last)
		} else {
			p.msg.SetPosition(last)
		}
		if hasKeys {
			j.Keep(last)
		}
	}
	if len(b.items)+len(settled) > 0 && s.streams != nil {
		// A crash keeps a prefix of the journal. A message that moves to a stream must be there
		// before it leaves its queue.
		streamJournal{s}.Seal()
	}
	if len(b.items) > 0 {
		last = j.AppendState(b.items)
	}
	for _, r := range settled {
		last = j.Settle(r.queue, r.first, r.last) // merges adjacent ranges
	}
	switch {
	case acked && !atomic && len(publishes)+len(b.states) == 0:
		j.UnlockAged(ackAge)
	case owed != nil && !owed.Owed():
		*owed = private.Of(j).UnlockAndFillLate(&b.fill)
	default:
		j.UnlockAndFill(&b.fill)
	}
	for _, r := range b.settled {
		j.Free(r.pos, int(r.last-r.first+1), r.weight)
	}
	for _, p := range b.publishes {
		p.msg.Release()
	}
	for _, p := range b.streamed {
		p.msg.Release()
	}
	clear(b.streamed)
	b.streamed, b.markers = reuse(b.streamed), nil
	clear(b.publishes)
	b.publishes, b.settled, b.states = reuse(b.publishes), reuse(b.settled), reuse(b.states)
	b.items = reuse(b.items)
	return last
}

// appendAtomic writes one record and returns the ranges that did not fit into it.
func (s *Store) appendAtomic(b *Batch, hasKeys bool) (Position, []settledRange) {
	publishes, settled := b.publishes, b.settled
	var record journal.Batch
	size := int64(len(settled)) * journal.MessageSize(1, 0) // a settled range is as long as a target
	for _, p := range publishes {
		size += RecordSize(p.msg, len(p.targets))
	}
	record.Grow(size)
	var head [maxHeadSize]byte
	for _, p := range publishes {
		record.Publish(p.targets, weight(uint32(len(p.msg.Body()))), encodeHead(&head, p.msg), p.msg.Bytes())
	}
	if b.marks.Len() > 0 && b.marks.Len() < maxAtomicMarks {
		record.State(b.marks.Flush())
	}
	s.j.Lock()
	defer s.j.Unlock()
	// The journal's lock keeps the writer from sealing some of these messages without the rest.
	for _, p := range b.streamed {
		AppendToStream(p.log, p.msg, p.filter, p.msg.Taken)
	}
	for _, m := range b.markers {
		m.log.AppendMarker(m.Marker, m.now)
	}
	if s.streams != nil {
		s.streams.Seal(record.Stream)
	}
	for ; len(settled) > 0 && record.Len() < journal.MaxRecord-1<<10; settled = settled[1:] {
		record.Settle(settled[0].queue, settled[0].first, settled[0].last)
	}
	if record.Parts() == 0 { // streams that the journal does not record
		return s.j.Barrier(), nil
	}
	pos := s.j.Append(&record)
	for i, p := range publishes {
		p.msg.SetPosition(record.Position(i))
	}
	if hasKeys {
		s.j.Keep(pos)
	}
	return pos, settled
}

func reuse[T any](s []T) []T {
	if cap(s) > maxReused {
		return nil
	}
	return s[:0]
}
