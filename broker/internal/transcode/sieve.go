package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// Keyed is what compaction needs to know about a message.
type Keyed struct {
	Offset    uint64
	Key       []byte // as Fetch reports it; nil if there is none
	Tombstone bool   // the value is null

	Transactional   bool
	Producer        int64 // if Transactional
	Marker, Aborted bool
}

// Sieve reads the keys of stored chunks, and removes messages from them. It needs only Source.
type Sieve struct {
	Source *Source

	converter KafkaConverter
	keyed     Keyed
	filter    kafka.Filter
	part      stream.Chunk
}

// Scan visits the messages of a chunk in order. It omits those that cannot be decoded, and which
// therefore must be kept. The argument of visit is valid during the call.
func (v *Sieve) Scan(c *stream.Chunk, visit func(*Keyed)) {
	if c.Kind == stream.Kafka {
		for b, rest := kafka.CutBatch(c.Data); b != nil; b, rest = kafka.CutBatch(rest) {
			v.scanBatch(b, visit)
		}
		return
	}
	v.converter.addresses = v.Source.addresses()
	var w Walker
	w.Start(c, 0)
	defer w.Close()
	for w.Next() {
		if w.Err != nil {
			continue
		}
		m, err := v.converter.decoder.Message(v.Source, c.Kind, w.Entry)
		if err != nil {
			continue
		}
		key, value, explicit := v.converter.split(v.Source, m, nil)
		if len(key) == 0 && !explicit { // an empty routing key identifies nothing
			key = nil
		}
		v.keyed = Keyed{Offset: w.Offset, Key: key, Tombstone: value == nil}
		visit(&v.keyed)
		m.Release()
	}
}

func (v *Sieve) scanBatch(b kafka.Batch, visit func(*Keyed)) {
	k := &v.keyed
	*k = Keyed{Offset: b.Offset(), Transactional: b.Transactional(), Marker: b.Control()}
	k.Producer, _, _ = b.Producer()
	if k.Marker {
		visit(k)
		return
	}
	_, k.Aborted = v.Source.Log.Aborted(b)
	records, _ := b.Records() // empty after an error
	defer records.Close()
	var r kafka.Record
	for records.Next(&r) {
		k.Offset, k.Key, k.Tombstone = r.Offset, r.Key, r.Value == nil
		visit(k)
	}
}

// Removed tells which messages of a chunk to remove.
type Removed interface {
	// Count returns how many of the offsets from first to end-1 are removed.
	Count(first, end uint64) int
}

// Filter passes the remaining parts of a chunk to emit. A Kafka chunk stays one chunk with gaps. Other
// chunks are split, because their entries have no offsets.
func (v *Sieve) Filter(c *stream.Chunk, removed Removed, emit func(*stream.Chunk) error) error {
	v.part.Reset(stream.Header{Kind: c.Kind, Timestamp: c.Timestamp})
	var err error
	if c.Kind == stream.Kafka {
		err = v.filterBatches(c, removed)
	} else {
		err = v.filterEntries(*c, removed, emit)
	}
	if err != nil || v.part.Entries == 0 {
		return err
	}
	return emit(&v.part)
}

func (v *Sieve) filterBatches(c *stream.Chunk, removed Removed) (err error) {
	part := &v.part
	keep := func(offset uint64) bool { return removed.Count(offset, offset+1) == 0 }
	for b, rest := kafka.CutBatch(c.Data); b != nil; b, rest = kafka.CutBatch(rest) {
		at := len(part.Data)
		switch removed.Count(b.Offset(), b.End()) {
		case b.Count():
			continue
		case 0:
			part.Data = append(part.Data, b...)
		default:
			part.Data, err = v.filter.Append(part.Data, b, keep)
		}
		if err != nil {
			return err
		}
		if part.Entries == 0 {
			part.First = b.Offset()
		}
		part.Entries++
		part.Records = uint32(kafka.Batch(part.Data[at:]).End() - part.First)
	}
	return nil
}

// filterEntries takes a copy of the chunk, because reading the filter values consumes them.
func (v *Sieve) filterEntries(c stream.Chunk, removed Removed, emit func(*stream.Chunk) error) (err error) {
	offset, index := c.First, 0
	for e, rest := chunk.Cut(c.Data); e != nil && err == nil; e, rest = chunk.Cut(rest) {
		filter, end := c.FilterValue(index), offset+uint64(e.Records())
		switch removed.Count(offset, end) {
		case 0:
			err = v.addEntry(offset, e, filter, emit)
		case e.Records():
		default:
			err = v.filterSubEntries(offset, e, filter, removed, emit)
		}
		offset = end
		index++
	}
	return err
}

// filterSubEntries stores the remaining messages of a sub-entry batch as separate entries.
func (v *Sieve) filterSubEntries(offset uint64, batch chunk.Entry, filter []byte, removed Removed, emit func(*stream.Chunk) error) error {
	buf, err := batch.Expand()
	if err != nil {
		return err
	}
	defer buf.Release()
	for e, rest := chunk.Cut(buf.B); e != nil && err == nil; e, rest = chunk.Cut(rest) {
		if removed.Count(offset, offset+1) == 0 {
			err = v.addEntry(offset, e, filter, emit)
		}
		offset++
	}
	return err
}

func (v *Sieve) addEntry(offset uint64, e chunk.Entry, filter []byte, emit func(*stream.Chunk) error) error {
	part := &v.part
	if part.Entries > 0 && (part.End() != offset || part.Full()) {
		if err := emit(part); err != nil {
			return err
		}
		part.Reset(stream.Header{Kind: part.Kind, Timestamp: part.Timestamp})
	}
	if part.Entries == 0 {
		part.First = offset
	}
	part.AppendEntry(e, filter)
	return nil
}
