package store

import (
	"math"

	"github.com/firemq/firemq/broker/queue"
)

// seekDistance is the number of other bytes between two messages of a queue that counts as a seek.
// It exceeds the properties of most messages.
const seekDistance = 2 << 10

// survey counts, for each segment, how often the next message of a queue is somewhere else in it. It
// uses the queues' positions and reads nothing from disk.
func (s *Store) survey() (seeks map[uint64]int, err error) {
	queues, err := s.capture(QueueState{before: math.MaxUint64})
	seeks = map[uint64]int{}
	for _, q := range queues {
		q.blocks = q.blocks[:len(q.blocks)-len(q.trash.AppendBlocks(nil))] // no consumer reads the trash
		var previous queue.Entry
		q.eachEntry(func(e *queue.Entry) {
			// Copies keep the order of Seq, so they would not bring delayed messages together.
			ascends := e.Seq > previous.Seq && s.j.SameSegment(e.Pos, previous.Pos)
			if ascends && e.Pos > previous.Pos+uint64(previous.Size)+seekDistance {
				seeks[s.j.SegmentOf(e.Pos)]++
			}
			previous = *e
		})
	}
	return seeks, err
}
