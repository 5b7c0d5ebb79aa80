package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
)

// A checkpoint lists the positions of all messages in durable queues, so that a start replays only
// the tail of the journal. Its integers are uvarints:
//
//	version, position, number of queues
//	for each: id, next sequence number, blocks of entries (queue.AppendBlock), an empty block
//	number of queues that de-duplicate (absent in version 1)
//	for each: id, keys (dedup.Window.Append)
//	state items with the marks of the trash (only in version 3)
//
// Queues are captured one by one while the broker runs. Each reflects all records before the
// checkpoint's position and some later ones, which replay can safely apply again.
const (
	checkpointVersion      = 2
	trashCheckpointVersion = 3 // since dataformat.Trash; written only if there are marks
)

// ErrBusy is returned by Index.Capture if a queue always had a message that it could not find.
var ErrBusy = errors.New("a queue was too busy to capture")

var errNoSpace = errors.New("not enough free disk space")

// QueueState collects one queue's part of a checkpoint or a summary.
// The queue is locked during each call.
type QueueState struct {
	s        *Store
	id       uint64
	before   Position
	final    bool
	withKeys bool
	quorum   bool
	nextSeq  uint64
	blocks   [][]byte
	unacked  []queue.Entry // not yet packed
	keys     []byte
	trash    trash.Snapshot // its messages are in blocks too
}

// Reset discards what has been added, for another attempt.
func (q *QueueState) Reset() { q.blocks, q.unacked = nil, nil }

// AddUnacked adds a delivered message.
func (q *QueueState) AddUnacked(e queue.Entry) {
	e.Redelivered = true
	if q.unacked = append(q.unacked, e); len(q.unacked) == maxReused { // bounds the copy's memory
		q.pack(q.unacked)
		q.unacked = q.unacked[:0]
	}
}

// AddQueued adds all other messages, after the unacked ones. mark is nil for a classic queue.
func (q *QueueState) AddQueued(from *queue.Queue, mark *Mark) {
	q.pack(q.unacked)
	q.unacked, q.nextSeq = nil, from.NextSeq()
	q.quorum = mark != nil
	for p := range from.Pieces() {
		switch {
		case p.Redelivered && q.final: // only the final checkpoint needs exact flags
			entries := unpack(make([]queue.Entry, 0, queue.BlockEntries), p.Block)
			for i := range entries {
				entries[i].Redelivered = true
			}
			q.pack(entries)
		case p.Block != nil:
			q.blocks = append(q.blocks, p.Block)
		default:
			q.pack(slices.Clone(p.Entries))
		}
	}
	if mark != nil && (mark.Sealed || q.final && len(q.blocks) > 0) {
		mark.Sealed = true
		q.s.AppendMark(q.id, *mark) // earlier state records will not be replayed
	}
}

// AddKeys adds the queue's de-duplication keys.
func (q *QueueState) AddKeys(w *dedup.Window) {
	if q.withKeys {
		q.keys = w.Append(binary.AppendUvarint(nil, q.id), q.before)
	}
}

// pack adds the entries whose records precede the checkpoint. It modifies the slice.
func (q *QueueState) pack(entries []queue.Entry) {
	entries = slices.DeleteFunc(entries, func(e queue.Entry) bool {
		pos := e.Position()
		return !e.Journaled || pos == 0 || pos >= q.before
	})
	slices.SortFunc(entries, bySeq)
	for part := range slices.Chunk(entries, queue.BlockEntries) {
		q.blocks = append(q.blocks, queue.AppendBlock(nil, part))
	}
}

// eachBlock visits the captured entries. No lock is needed, because blocks are immutable.
func (q *QueueState) eachBlock(visit func(packed []byte, entries []queue.Entry)) {
	var entries []queue.Entry
	for _, block := range q.blocks {
		entries = unpack(entries[:0], block)
		visit(block, entries)
	}
}

func (q *QueueState) eachEntry(visit func(*queue.Entry)) {
	q.eachBlock(func(_ []byte, entries []queue.Entry) {
		for i := range entries {
			visit(&entries[i])
		}
	})
}

// downgrade makes the blocks readable for releases before dataformat.Retries.
func (q *QueueState) downgrade() {
	var blocks [][]byte
	q.eachBlock(func(_ []byte, entries []queue.Entry) {
		for i := range entries {
			entries[i].Downgrade()
		}
		slices.SortFunc(entries, bySeq)
		blocks = append(blocks, queue.AppendBlock(nil, entries))
	})
	q.blocks = blocks
}

// capture fills a copy of template for each durable queue, in ascending id. It returns when the
// transactions whose changes it has seen are in the journal.
func (s *Store) capture(template QueueState) (queues []*QueueState, err error) {
	err = s.index.Capture(func(id uint64) *QueueState {
		q := template
		q.s, q.id = s, id
		queues = append(queues, &q)
		return &q
	})
	s.Transactions.Lock()
	defer s.Transactions.Unlock()
	return queues, err
}

// Checkpoint writes a checkpoint and returns its position and size. final means that no message
// will be delivered afterwards. It waits for compaction, because no record may move meanwhile.
func (s *Store) Checkpoint(final bool) (pos Position, size int64, err error) {
	s.Maintenance.Lock()
	defer s.Maintenance.Unlock()
	return s.checkpoint(final)
}

// checkpoint is Checkpoint for the holder of Maintenance.
func (s *Store) checkpoint(final bool) (pos Position, size int64, err error) {
	if _, ok := s.prepareDescription(); !ok {
		return 0, 0, errNoSpace
	}
	c := s.j.BeginCheckpoint()
	pos = c.Position()
	var described Position
	err = c.Save(func(file io.Writer) error {
		described, size = s.describeStreams() // earlier stream records will not be replayed
		queues, err := s.capture(QueueState{before: pos, final: final, withKeys: true})
		if err != nil {
			return err
		}
		w := bufio.NewWriter(file) // keeps the first error for Flush
		write := func(parts ...[]byte) {
			for _, p := range parts {
				w.Write(p)
				size += int64(len(p))
			}
		}
		var keys [][]byte
		version, marks := uint64(checkpointVersion), encodeMarks(queues)
		if len(marks) > 0 {
			version = trashCheckpointVersion
		}
		write(uvarint.Append(nil, version, pos, uint64(len(queues))))
		for _, q := range queues {
			if !s.extended() {
				q.downgrade()
			}
			write(uvarint.Append(nil, q.id, q.nextSeq))
			write(append(q.blocks, queue.AppendBlock(nil, nil))...)
			if q.keys != nil {
				keys = append(keys, q.keys)
				s.j.Keep(pos) // a checkpoint is unusable without its segment
			}
		}
		write(uvarint.Append(nil, uint64(len(keys))))
		write(keys...)
		write(marks...)
		return w.Flush()
	})
	if err == nil {
		s.j.ReleaseStreams(described)
	}
	return pos, size, err
}

// Checkpoint implements journal.Replay.
func (r *Replay) Checkpoint(state []byte) (err error) {
	in := uvarint.Reader{Rest: state}
	version := in.Next()
	if version < 1 || version > trashCheckpointVersion {
		return fmt.Errorf("its state has version %d, but this release reads up to %d", version, trashCheckpointVersion)
	}
	r.checkpointAt = in.Next()
	merge := blockMerge{work: &r.work}
	var entries []queue.Entry
	for left := in.Next(); left > 0 && !in.Malformed; left-- {
		q, nextSeq := r.backlog(in.Next()), in.Next()
		for !in.Malformed {
			start := in.Rest
			if entries, in.Rest, err = queue.DecodeBlock(entries[:0], start); err != nil {
				return err
			}
			if len(entries) == 0 {
				break
			}
			if q != nil {
				r.adopt(q, &merge, start[:len(start)-len(in.Rest)], entries)
			}
		}
		if q != nil {
			merge.moveTo(&q.entrySet)
			q.maxSeq = max(q.maxSeq, max(nextSeq, 1)-1)
		}
	}
	if version > 1 {
		for left := in.Next(); left > 0 && !in.Malformed && err == nil; left-- {
			q := r.backlogs[in.Next()]
			in.Rest, err = dedup.Read(in.Rest, func(s dedup.Saved) {
				if q != nil && q.dedup.On {
					q.addKey(s)
					r.j.Keep(r.checkpointAt)
				}
			})
		}
	}
	if in.Malformed {
		return queue.ErrBlock
	}
	if version == trashCheckpointVersion && err == nil {
		err = r.State(0, in.Rest)
	}
	return err
}

// adopt adds a checkpoint's block of q to merge, without repacking it if all its entries apply.
func (r *Replay) adopt(q *Backlog, merge *blockMerge, packed []byte, entries []queue.Entry) {
	total := len(entries)
	entries = slices.DeleteFunc(entries, func(e queue.Entry) bool { return e.Transient || e.Pos >= r.checkpointAt })
	if len(entries) == 0 {
		return
	}
	unordered, count, sum := false, 0, int64(0)
	for i := range entries {
		e := &entries[i]
		unordered = unordered || e.Due != 0 || e.Lag != 0
		if e.Group == 0 { // a group keeps the place at which a delayed message has joined it
			e.Lag = 0
		}
		count, sum = count+1, sum+weight(e.Size)
		if i+1 == len(entries) || !r.j.SameSegment(e.Pos, entries[i+1].Pos) {
			q.lost = !r.j.Adopt(e.Pos, count, sum) || q.lost
			count, sum = 0, 0
		}
	}
	if !unordered && len(entries) == total && total <= queue.BlockEntries {
		merge.addBlock(packed, entries)
	} else {
		merge.addEntries(entries)
	}
}
