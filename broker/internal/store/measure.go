package store

import (
	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/journal"
)

// measurement describes the live records of a segment.
type measurement struct {
	survivors     []survivor
	bytes         int64 // of their copies
	before, after journal.SegmentUsage
}

// measure reads a segment, asks the queues which of its records are live, and gives the result to the
// journal and the policy. It finds nothing if consumers empty the segment meanwhile.
func (r *copyRound) measure(number uint64) (m measurement, err error) {
	var tally journal.Tally
	var stateBytes int64
	err = r.eachRecordGroup(number, func(group []oldRecord) error {
		b := r.newCopyBatch(group)
		r.index.Locate(b.queues, false, nil)
		b.dropMissing()
		for _, record := range b.records {
			if n := len(record.targets); n > 0 {
				first := record.targets[0]
				m.survivors = append(m.survivors, survivor{record.pos, first.Queue, b.move(&record, first).State.Priority})
				tally.Add(n, record.weight, journal.MessageSize(n, record.size))
			}
		}
		stateBytes += int64(len(r.encodeStates(b)))
		return r.yield()
	})
	if err != nil {
		if r.j.LiveBytes(number) == 0 {
			err = nil
		}
		return measurement{}, err
	}
	m.bytes = tally.Bytes()
	m.before, m.after = r.j.Measured(number, tally)
	r.compactor.policy.Measured(m.before, m.after, stateBytes)
	return m, nil
}

// measureWhenDue measures segments whose live bytes are uncertain, and reports whether it did.
func (s *Store) measureWhenDue() (measured bool, err error) {
	const maxSegments = 8 // the copies then get their turn
	c := &s.compactor
	for range maxSegments {
		number, ok := c.policy.NextMeasurement(c.usage, c.conditions)
		if !ok {
			break
		}
		round := copyRound{Store: s}
		if !c.conditions.Tight() {
			round.pacer = iopace.New(s.j.Committed, c.quit)
		}
		c.policy.Measuring(number)
		_, err := round.measure(number)
		s.retryTimes.reset()
		if err != nil {
			return false, err
		}
		measured = true
		s.observe(false)
	}
	return measured, nil
}
