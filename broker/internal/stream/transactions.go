package stream

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// A Kafka transaction's batches are appended at once, and a marker ends it. The stable offset is the
// first offset of the oldest open transaction. It always starts a chunk, so a committed reader can
// stop before that chunk. Such a reader also has to skip aborted batches; see Log.Aborted.

// Marker ends a transaction.
type Marker = kafka.Marker

// AbortedRange is an aborted transaction. Other producers' batches can lie within it.
type AbortedRange struct {
	Producer      int64
	First, Marker uint64 // offsets
}

// transactions are the open and the aborted transactions of a stream, by producer ID. The maps are
// created at their first use.
type transactions struct {
	open    map[int64]uint64         // the first offset
	aborted map[int64][]AbortedRange // in order
	aborts  int                      // ranges in aborted
}

func (t *transactions) begin(producer int64, first uint64) {
	if t.open == nil {
		t.open = map[int64]uint64{}
	}
	t.open[producer] = first
}

// abort accepts ranges in any order and repeatedly, as recovery finds them.
func (t *transactions) abort(r AbortedRange) {
	if t.aborted == nil {
		t.aborted = map[int64][]AbortedRange{}
	}
	list := t.aborted[r.Producer]
	if i, found := findMarker(list, r.Marker); !found {
		t.aborted[r.Producer] = slices.Insert(list, i, r)
		t.aborts++
	}
}

// findMarker returns the index of the first range whose marker is at or after an offset.
func findMarker(list []AbortedRange, offset uint64) (int, bool) {
	return slices.BinarySearchFunc(list, offset, func(r AbortedRange, offset uint64) int {
		return cmp.Compare(r.Marker, offset)
	})
}

// forgetAborted drops the ranges that end before an offset.
func (t *transactions) forgetAborted(before uint64) {
	for producer, list := range t.aborted {
		n, _ := findMarker(list, before)
		t.aborts -= n
		switch {
		case n == len(list):
			delete(t.aborted, producer)
		case n > 0:
			t.aborted[producer] = slices.Clone(list[n:])
		}
	}
}

// pending returns the value of end.pending.
func (t *transactions) pending() (lowest uint64) {
	for _, first := range t.open {
		if lowest == 0 || first+1 < lowest {
			lowest = first + 1
		}
	}
	return lowest
}

// appendTransaction encodes a trailer field whose name has the given numbers.
func appendTransaction(dst []byte, tag Tag, offset uint64, numbers ...uint64) []byte {
	var scratch [2 * binary.MaxVarintLen64]byte
	return appendField(dst, tag, uvarint.Append(scratch[:0], numbers...), offset)
}

// apply reverses appendTransaction.
func (t *transactions) apply(tag Tag, name []byte, offset uint64) {
	in := uvarint.Reader{Rest: name}
	producer := int64(in.Next())
	switch tag {
	case transactionOpened:
		t.begin(producer, offset)
	case transactionEnded:
		delete(t.open, producer)
	case transactionAborted:
		t.abort(AbortedRange{Producer: producer, First: in.Next(), Marker: offset})
	}
}

// appendOpen encodes what each state chunk repeats. The aborted ranges grow with the stream, so only
// their markers' chunks and the journal have them.
func (t *transactions) appendOpen(dst []byte) []byte {
	for producer, first := range t.open {
		dst = appendTransaction(dst, transactionOpened, first, uint64(producer))
	}
	if t.aborts > 0 {
		dst = appendTransaction(dst, earlierAborts, 0)
	}
	return dst
}

func (t *transactions) appendAborted(dst []byte) []byte {
	for _, list := range t.aborted {
		for _, r := range list {
			dst = appendTransaction(dst, transactionAborted, r.Marker, uint64(r.Producer), r.First)
		}
	}
	return dst
}

// checkTransaction refuses a new batch that contradicts its producer's transaction. l.mu is held.
func (l *Log) checkTransaction(b *kafka.Checked) *kafka.Error {
	producer, _, sequence := b.Producer()
	_, open := l.transactions.open[producer]
	switch {
	case open && !b.Transactional():
		return kafka.Errorf(kafka.InvalidTransactionState, "producer %d sent a batch outside its open transaction; end the transaction first", producer)
	case !open && b.OwnEpoch && sequence != 0 && l.producers[producer] == nil: // it has overtaken the first batch
		return kafka.Errorf(kafka.OutOfOrderSequenceNumber, "producer %d sent sequence number %d instead of 0", producer, sequence)
	}
	return nil
}

// beginsTransaction requires l.mu, like openTransaction.
func (l *Log) beginsTransaction(b kafka.Batch) bool {
	if !b.Transactional() {
		return false
	}
	producer, _, _ := b.Producer()
	_, open := l.transactions.open[producer]
	return !open
}

// openTransaction belongs to the chunk that has the transaction's first batch.
func (l *Log) openTransaction(producer int64, first uint64) {
	l.transactions.begin(producer, first)
	l.appended.pending = cmp.Or(l.appended.pending, first+1)
	l.addFields(appendTransaction(l.trailer, transactionOpened, first, uint64(producer)))
}

// AppendMarker ends the producer's transaction, which need not have a batch in this stream.
func (l *Log) AppendMarker(m Marker, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.followClock(now)
	buf := l.reserve(Kafka, kafka.MarkerSize)
	offset, lastChunk := l.appended.next, l.appended.lastChunk
	buf.B = m.AppendTo(buf.B, offset, now)
	l.raiseRecordTime(0) // every Kafka chunk has the field, but a marker is not a record
	l.count(1, now)
	l.appended.lastChunk = lastChunk // a consumer that starts there expects a message
	l.noteMarker(offset)
	if first, open := l.transactions.open[m.Producer]; open {
		l.noteMarker(first)
		delete(l.transactions.open, m.Producer)
		l.appended.pending = l.transactions.pending()
		trailer := appendTransaction(l.trailer, transactionEnded, offset, uint64(m.Producer))
		if !m.Commit {
			l.transactions.abort(AbortedRange{m.Producer, first, offset})
			trailer = appendTransaction(trailer, transactionAborted, offset, uint64(m.Producer), first)
		}
		l.addFields(trailer)
	}
	l.account()
}

// Aborted returns the aborted transaction that a stored batch belongs to, if there is one. The result
// is final for a batch below the stable offset.
func (l *Log) Aborted(b kafka.Batch) (AbortedRange, bool) { return l.findAborted(b, nil) }

func (l *Log) findAborted(b kafka.Batch, forgotten *forgottenAborts) (AbortedRange, bool) {
	if !b.Transactional() || b.Control() {
		return AbortedRange{}, false
	}
	producer, _, _ := b.Producer()
	l.mu.Lock()
	defer l.mu.Unlock()
	for list := l.transactions.aborted[producer]; ; list, forgotten = forgotten.aborted[producer], forgotten.next {
		if i, _ := findMarker(list, b.Offset()); i < len(list) && list[i].First <= b.Offset() {
			return list[i], true
		}
		if forgotten == nil {
			return AbortedRange{}, false
		}
	}
}

// OpenTransactions returns the first offset of each open transaction by producer ID, including
// changes that are not committed yet.
func (l *Log) OpenTransactions() map[int64]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.transactions.open)
}

// stable returns the offset before which every transaction has ended or been trimmed.
func (e *end) stable() uint64 {
	if e.pending == 0 {
		return e.next
	}
	return max(e.pending-1, e.start)
}

// ready reports whether the reader may have the chunk that ends at an offset.
func (r *Reader) ready(end uint64) bool {
	if end <= r.stable {
		return true
	}
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	r.stable = l.committed.stable()
	return end <= r.stable
}
