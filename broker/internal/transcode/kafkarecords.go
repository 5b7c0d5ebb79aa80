package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/pool"
)

const (
	// minShared is the size below which a copy costs less than a reference.
	minShared = 4 << 10
	// maxPinning bounds the capacity of a read buffer that each shared byte keeps in memory.
	maxPinning = 6
	// maxCopyBuffer is the size up to which the buffers for copies grow.
	maxCopyBuffer = 256 << 10
)

// Span is a run of batches. It holds one reference to Buf.
type Span struct {
	Buf *pool.Buf
	B   []byte
}

// KafkaRecords are the batches of one partition in a response. Large runs stay in the buffers into
// which they were read and verified, and the others are copied. All buffers are of the kind
// pool.Messages, so the broker's memory figures count their whole capacity. The zero value is empty.
type KafkaRecords struct {
	Spans []Span
	// Aborted has the aborted transactions of the batches, if the cursor reads committed records.
	Aborted []kafka.AbortedTransaction

	listed map[stream.AbortedRange]bool // in Aborted

	size, memory int
	copying      bool // the last span is all of a buffer that has no other holder
}

// Size returns the bytes of all batches.
func (r *KafkaRecords) Size() int { return r.size }

// Memory returns the capacity of the buffers that hold the batches.
func (r *KafkaRecords) Memory() int { return r.memory }

// Append copies batches that come from no stream.
func (r *KafkaRecords) Append(batches []byte) { r.add(batches, nil) }

// Release frees the batches.
func (r *KafkaRecords) Release() {
	for _, s := range r.Spans {
		s.Buf.Release()
	}
	*r = KafkaRecords{}
}

// noteAborted lists the transaction of b if it was aborted. A client that is told of a transaction
// drops its producer's batches until the marker, which is kept for as long as any of its batches.
func (r *KafkaRecords) noteAborted(reader *stream.Reader, b kafka.Batch) {
	aborted, found := reader.Aborted(b)
	if !found || r.listed[aborted] {
		return
	}
	if r.listed == nil {
		r.listed = map[stream.AbortedRange]bool{}
	}
	r.listed[aborted] = true
	r.Aborted = append(r.Aborted, kafka.AbortedTransaction{Producer: aborted.Producer, First: int64(aborted.First)})
}

// add appends a run of batches, which is a part of buf unless that is nil.
func (r *KafkaRecords) add(run []byte, buf *pool.Buf) {
	r.size += len(run)
	switch {
	case len(run) == 0:
	case buf != nil && len(run) >= minShared && len(run)*maxPinning >= cap(buf.B):
		if n := len(r.Spans); n == 0 || r.Spans[n-1].Buf != buf {
			r.memory += cap(buf.B)
		}
		buf.Retain()
		r.Spans = append(r.Spans, Span{buf, run})
		r.copying = false
	default:
		r.copy(run)
	}
}

// copy starts another buffer when the last is full, because growing it would copy again.
func (r *KafkaRecords) copy(run []byte) {
	if r.copying {
		last := &r.Spans[len(r.Spans)-1]
		n := min(len(run), cap(last.B)-len(last.B))
		last.B = append(last.B, run[:n]...)
		run = run[n:]
	}
	if len(run) == 0 {
		return
	}
	buf := pool.Get(max(len(run), min(r.size, maxCopyBuffer)), pool.Messages)
	r.Spans = append(r.Spans, Span{buf, append(buf.B[:0], run...)})
	r.memory += cap(buf.B)
	r.copying = true
}
