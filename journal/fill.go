package journal

import (
	"unsafe"

	"github.com/firemq/firemq/internal/prefetch"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/pool"
)

const (
	// lockedFillBytes is how many bytes of bodies one append copies under the lock. That is cheaper
	// than making the writer wait for the copy.
	lockedFillBytes = 1 << 10
	// keptFills bounds the list that an idle Fill keeps, at 64 KiB.
	keptFills = 1 << 10
)

// Fill lists the records whose bodies one appender has yet to copy. Appenders copy and hash them
// outside the lock, on their own cores and while the bytes are in the cache. The zero value is empty.
type Fill struct {
	records []unfilled
	bytes   int
}

type unfilled struct {
	record, body []byte // the body belongs at the record's end
	epoch        uint64
	pos          Position
}

// Reserve is PublishShared, except that the caller must keep the body until it has ended the append
// with UnlockAndFill. Lock is held.
func (j *Journal) Reserve(f *Fill, targets []Target, weight int64, head []byte, body *pool.Buf) Position {
	f.bytes += len(body.B)
	if f.bytes <= lockedFillBytes || len(body.B) > chunkBytes {
		return j.PublishShared(targets, weight, head, body)
	}
	record, pos := j.placeMessage(kindPublish, targets, weight, head, len(body.B))
	if record != nil {
		f.records = append(f.records, unfilled{record, body.B, j.cur.epoch, pos})
		j.tail.prefetchHead(cap(record))
	}
	return pos
}

// prefetchHead prefetches the start of a later record, assuming that records have a given size. The chunk
// has left the cache, and the atomic counters of each append would wait for it under the lock.
func (c *chunk) prefetchHead(size int) {
	const recordsAhead, lines = 4, 3
	if at := len(c.buf) + recordsAhead*size - alignment; at < cap(c.buf) {
		prefetch.Lines(unsafe.Pointer(&c.buf[:at+1][at]), lines)
	}
}

// UnlockAndFill is Unlock, and then completes the reserved records. Their commit waits for that.
func (j *Journal) UnlockAndFill(f *Fill) { j.unlockAndFillLate(f).Send() }

// unlockAndFillLate is UnlockAndFill for a caller with brief work that the journal's writer should not
// preempt. No commit may start before the caller sends the result, so it must not wait for one.
func (j *Journal) unlockAndFillLate(f *Fill) procs.Wakeup {
	f.bytes = 0
	if len(f.records) == 0 {
		j.endAppend()
		return procs.Wakeup{Event: j.unlockForWriter()}
	}
	filling := j.filling
	filling.Add(1)
	j.endAppend()
	writer := j.unlockForWriter()
	for i := range f.records {
		u := &f.records[i]
		copy(u.record[len(u.record)-len(u.body):], u.body)
		putChecks(u.record, u.epoch, u.pos)
	}
	filling.Done()
	clear(f.records)
	f.records = f.records[:0]
	if cap(f.records) > keptFills {
		f.records = nil
	}
	return procs.Wakeup{Event: writer} // not sent earlier, because it could preempt this thread only to wait for it
}
