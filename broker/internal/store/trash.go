package store

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/message"
)

// A message in the trash is a live message with a mark; see package trash. State records pin no
// segment, so checkpoints, summaries and compaction repeat the marks.

// Trash records that a message has left its queue for the trash. Its record stays live.
func (b *Batch) Trash(id uint64, l *trash.Label, it trash.Item) {
	b.marks.Add(id, trash.Mark{Label: l, First: it.Seq, Last: it.Seq, At: it.At})
}

// AddTrash adds the queue's trash, after all other messages. bin may be nil.
func (q *QueueState) AddTrash(bin *trash.Bin) {
	q.trash = bin.Snapshot()
	q.blocks = q.trash.AppendBlocks(q.blocks)
}

// encodeMarks returns the bodies of state records with the marks of all queues.
func encodeMarks(queues []*QueueState) (records [][]byte) {
	var w trash.MarkWriter
	for _, q := range queues {
		q.trash.Marks(func(m trash.Mark) {
			if w.Len() >= summaryRecordBytes {
				records = append(records, slices.Clone(w.Flush()))
			}
			w.Add(q.id, m)
		})
	}
	if w.Len() > 0 {
		records = append(records, w.Flush())
	}
	return records
}

// appendMarks appends the marks of the messages that Locate has found.
func (b *copyBatch) appendMarks(items []byte) []byte {
	for _, q := range b.queues {
		items = append(items, q.Trashed...)
	}
	return items
}

// replayMarks applies a trash.StateItem.
func (r *Replay) replayMarks(q *Backlog, in *uvarint.Reader) {
	q.marks.Read(in, func(m trash.Mark) {
		q.maxSeq = max(q.maxSeq, m.Last) // the publish may be lost; its number must not be reused
		r.LastTrashID = max(r.LastTrashID, m.ID)
		if q.dedup.Present {
			q.deleteKeys(m.First, m.Last)
		}
	})
}

// LoadRemoved is Load for a message that has no queue entry. It waits for the record's commit, and
// gives the message the due time of its publish as its delay.
func (s *Store) LoadRemoved(pos Position) (m *message.Message, err error) {
	if pos >= s.Committed() {
		err = s.SyncUnlessStalled(pos)
	}
	if err != nil {
		return nil, err
	}
	err = s.j.Read(pos, func(payload []byte) error {
		r, err := parseRecord(payload)
		if err == nil {
			r.Delay, r.DueAt = r.due, r.due != 0
			m = r.message(pos)
		}
		return err
	})
	return m, err
}
