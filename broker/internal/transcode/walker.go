package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/pool"
)

// Walker visits the messages of a chunk that holds no Kafka batches. It expands one sub-entry batch at
// a time, and does not allocate otherwise. The zero value is ready for Start.
type Walker struct {
	// Filters, if not nil, has the filter values of the wanted entries. Other batches are not expanded.
	Filters map[string]bool
	// BeforeWait, if not nil, is called before a decompression, which may wait for a decoder.
	BeforeWait func()

	// The result of Next. If Err is nil, Entry is the message at Offset. Otherwise the messages from
	// Offset to End-1 are corrupt. After the last message, End is the offset that follows the chunk.
	Offset, End uint64
	Entry       []byte
	Err         error

	chunk    *stream.Chunk
	from     uint64
	rest     []byte // of the chunk
	index    int    // of the first entry in rest
	batch    *pool.Buf
	expanded []byte // the rest of batch
}

// Start begins a chunk, whose messages before the offset from are skipped. Close must follow.
func (w *Walker) Start(c *stream.Chunk, from uint64) {
	w.chunk, w.from = c, from
	w.rest, w.index = c.Data, 0
	w.End = c.First
}

// Next returns false at the end of the chunk. It invalidates the previous Entry.
func (w *Walker) Next() bool {
	w.Err = nil
	for {
		e, wanted := w.cut()
		if e == nil {
			return false
		}
		w.Offset = w.End
		w.End += uint64(e.Records())
		if !wanted || w.End <= w.from {
			continue
		}
		if !e.IsBatch() {
			w.Entry = e.Message()
			return true
		}
		w.Err = w.expand(e)
		if w.Err != nil {
			return true
		}
		w.End = w.Offset
	}
}

// cut returns the next entry of the expanded batch, or else of the chunk.
func (w *Walker) cut() (e chunk.Entry, wanted bool) {
	if len(w.expanded) > 0 {
		e, w.expanded = chunk.Cut(w.expanded)
		return e, true
	}
	e, w.rest = chunk.Cut(w.rest)
	wanted = e != nil && (w.Filters == nil || w.Filters[string(w.chunk.FilterValue(w.index))])
	w.index++
	return e, wanted
}

func (w *Walker) expand(batch chunk.Entry) (err error) {
	w.releaseBatch()
	if batch.Compressed() && w.BeforeWait != nil {
		w.BeforeWait()
	}
	w.batch, err = batch.Expand()
	if err == nil {
		w.expanded = w.batch.B
	}
	return err
}

func (w *Walker) releaseBatch() {
	if w.batch != nil {
		w.batch.Release()
	}
	w.batch, w.expanded, w.Entry = nil, nil, nil
}

// Close ends the chunk, which need not be complete.
func (w *Walker) Close() {
	w.releaseBatch()
	w.chunk, w.rest = nil, nil
}
