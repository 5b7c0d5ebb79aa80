package store

import (
	"cmp"
	"errors"
	"slices"

	"github.com/firemq/firemq/broker/internal/reclaim"
	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/journal"
)

// minCopyShare is the fraction of a segment below which copies do not get a file of their own.
const minCopyShare = 64

var errStopping = errors.New("the store is closing")

// survivor is a live record that compaction is about to copy.
type survivor struct {
	pos      Position
	queue    uint64 // the first that holds it
	priority uint8
}

// copyRound copies the live messages of some segments. Maintenance is held.
type copyRound struct {
	*Store
	pacer     *iopace.Pacer // nil if the round is urgent
	survivors []survivor
	bytes     int64  // of their copies
	newest    uint64 // the last segment that has any
}

// yield ends a step. No copy is waiting for its relocation, so a checkpoint can be written.
func (r *copyRound) yield() error {
	if r.pacer != nil {
		r.pacer.Yield()
	}
	if r.compactor.stopping() {
		return errStopping
	}
	r.releaseSegments()
	return nil
}

// eachRecordGroup calls use for the message records of a segment, a limited number at a time.
func (s *Store) eachRecordGroup(number uint64, use func([]oldRecord) error) (err error) {
	for from := int64(0); ; {
		var group []oldRecord
		from, err = s.j.Records(number, from, func(pos Position, targets []Target, payload []byte) bool {
			if r, err := newOldRecord(pos, targets, payload); err == nil {
				group = append(group, r)
			}
			return len(group) == 0 || len(group) < scanRecords && pos-group[0].pos < iopace.StepBytes
		})
		if err == nil {
			err = use(group)
		}
		if err != nil || from == 0 {
			return err
		}
	}
}

// add includes a segment of a plan, unless its measurement contradicts the reason for choosing it.
func (r *copyRound) add(number uint64, plan reclaim.Plan) error {
	c := &r.compactor
	m, err := r.measure(number)
	switch {
	case err != nil || len(m.survivors) == 0:
	case m.after.Live > m.before.Live+max(m.before.Live/8, r.j.SegmentBytes()/minCopyShare):
	case !c.policy.Confirms(plan, m.after, c.conditions):
	case r.bytes == 0 || r.bytes+m.bytes <= r.j.CopyCapacity():
		r.survivors = append(r.survivors, m.survivors...)
		r.bytes += m.bytes
		r.newest = number
	}
	return err
}

// copy writes the survivors, grouped by queue and priority so that consumers read them together.
func (r *copyRound) copy(tight bool) error {
	if !r.affords(r.bytes) || !r.j.CanMove(r.bytes) {
		return errNoSpace
	}
	slices.SortFunc(r.survivors, func(a, b survivor) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(b.priority, a.priority), cmp.Compare(a.pos, b.pos))
	})
	if tight || r.bytes < r.j.SegmentBytes()/minCopyShare || r.bytes > r.j.CopyCapacity() {
		return r.copyToEnd(r.survivors)
	}
	return r.copyToSegment()
}

// relocation links a copy to its original.
type relocation struct{ from, to Position }

func (r *copyRound) copyToSegment() error {
	w, err := r.j.BeginCopy(r.newest)
	if err != nil {
		return err
	}
	defer w.Close()
	var copies []relocation
	var stated Position // the states must be on disk before their copies; see appendCopies
	space := r.j.CopyCapacity()
	for rest := r.survivors; len(rest) > 0; {
		var b *copyBatch
		b, rest, err = r.readBatch(rest, copyBytes)
		if err != nil {
			return err
		}
		r.index.Locate(b.queues, false, func() {
			r.j.Lock()
			defer r.j.Unlock()
			stated = max(stated, r.appendStates(b))
		})
		b.dropMissing()
		for _, record := range b.records {
			// The measurement may have missed a target, which makes the copy larger than planned.
			if size := journal.MessageSize(len(record.targets), record.size); len(record.targets) > 0 && size <= space {
				space -= size
				copies = append(copies, relocation{record.pos, w.Add(record.targets, record.weight, record.payload)})
			}
		}
		if w.Buffered() >= iopace.StepBytes {
			if err := cmp.Or(w.Flush(), r.yield()); err != nil {
				return err
			}
		}
	}
	if err := r.Sync(stated); err != nil {
		return err
	}
	number, err := w.Commit()
	if err != nil {
		return err
	}
	r.compactor.copied.Add(int64(len(copies)))
	// Reading the targets again takes less memory than keeping them.
	return r.eachRecordGroup(number, func(group []oldRecord) error {
		r.adoptCopies(group, copies)
		return nil
	})
}

// adoptCopies points the queues at some records of a committed copy segment.
func (s *Store) adoptCopies(group []oldRecord, copies []relocation) {
	to := make([]Position, len(group))
	for i := range group {
		record := &group[i]
		to[i] = record.pos
		k, found := slices.BinarySearchFunc(copies, record.pos, func(c relocation, pos Position) int { return cmp.Compare(c.to, pos) })
		if found {
			record.pos = copies[k].from
		}
		s.j.Adopt(to[i], len(record.targets), int64(len(record.targets))*record.weight)
	}
	b := s.newCopyBatch(group)
	for i, record := range group {
		for _, t := range record.targets {
			b.move(&record, t).To = to[i]
		}
	}
	s.index.Locate(b.queues, true, nil)
	s.freeReplaced(b)
}

// copySegment copies all live messages of a segment to the end of the journal.
func (s *Store) copySegment(number uint64) error {
	r := copyRound{Store: s}
	defer s.retryTimes.reset()
	m, err := r.measure(number)
	if err != nil {
		return err
	}
	return s.copyToEnd(m.survivors)
}

// endBatchBytes shortens the batches towards the end of the current segment. A batch that crosses it
// repeats its states, and that waste must not make its segments worth another copy.
func (s *Store) endBatchBytes() int64 {
	const least = 1 << 10
	s.j.Lock()
	defer s.j.Unlock()
	room := s.j.CopyCapacity() - int64(s.j.End())%s.j.SegmentBytes()
	return min(max(room/2, least), copyBytes)
}

// copyToEnd appends copies like other records. It continues while earlier ones wait for their fsync.
func (s *Store) copyToEnd(survivors []survivor) (err error) {
	var pending []*copyBatch
	var bytes int64
	// drain relocates committed batches, and waits for others until at most limit bytes remain.
	drain := func(limit int64) error {
		for len(pending) > 0 && (bytes > limit || pending[0].last < s.j.Committed()) {
			b := pending[0]
			pending[0] = nil
			pending = pending[1:]
			bytes -= b.bytes
			if err := s.relocate(b); err != nil {
				return err
			}
		}
		return nil
	}
	for len(survivors) > 0 && err == nil && !s.compactor.stopping() {
		var b *copyBatch
		b, survivors, err = s.readBatch(survivors, s.endBatchBytes())
		if err != nil {
			break
		}
		// With the queues locked, a record that settles a message can only follow its copy.
		s.index.Locate(b.queues, false, func() { s.appendCopies(b) })
		pending = append(pending, b)
		bytes += b.bytes
		err = drain(s.options.Backlog.Step())
	}
	// Also after a read error: a copy that is never relocated would pin its segment.
	return cmp.Or(err, drain(0))
}
