package stream

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/frames/kafka"
)

const (
	// recentBatches is the number of requests that an idempotent producer may have in flight.
	recentBatches = 5
	// A stream forgets a producer that has been idle for producerExpiry by default, as Kafka does. At
	// maxProducers it forgets the half that has been idle longest.
	producerExpiry = 24 * 3600e3 // ms
	maxProducers   = 10_000
	pruneInterval  = 600e3 // ms
)

// producers has the last batches of a stream's idempotent Kafka producers, by producer ID.
type producers map[int64]*producer

type producer struct {
	epoch   int16
	count   int
	batches [recentBatches]producedBatch // oldest first
}

type producedBatch struct {
	offset            uint64
	appended          int64 // Unix ms
	sequence, records int32
}

func (p *producer) newest() *producedBatch { return &p.batches[p.count-1] }

// check returns the stored batch that b repeats, or why a new one is out of order.
func (all producers) check(b kafka.Batch, gaps *Gaps) (original *producedBatch, e *kafka.Error) {
	id, epoch, sequence := b.Producer()
	p, expected := all[id], int32(0)
	switch {
	case p == nil: // it may have expired, so any sequence number can be next
		return nil, nil
	case epoch < p.epoch:
		return nil, kafka.Errorf(kafka.InvalidProducerEpoch, "producer %d has used epoch %d after epoch %d", id, epoch, p.epoch)
	case epoch == p.epoch:
		for i := range p.count {
			old := &p.batches[i]
			if old.sequence == sequence && int(old.records) == b.Count() {
				return old, nil
			}
		}
		expected = (p.newest().sequence + p.newest().records) & math.MaxInt32 // it wraps to 0
	}
	// A rewind may have lost the batches in between. A transaction must not commit without them.
	ahead := epoch > p.epoch || (sequence-expected)&math.MaxInt32 < math.MaxInt32/2
	if ahead && gaps != nil && p.newest().offset < gaps.End && !b.Transactional() {
		return nil, nil
	}
	if sequence != expected {
		return nil, kafka.Errorf(kafka.OutOfOrderSequenceNumber, "producer %d sent sequence number %d instead of %d", id, sequence, expected)
	}
	return nil, nil
}

// add ignores a batch that precedes the producer's newest, so recovery may repeat and merge fields.
func (all producers) add(id int64, epoch int16, b producedBatch) {
	p := all[id]
	switch {
	case p == nil:
		if len(all) >= maxProducers {
			all.forgetHalf()
		}
		p = new(producer)
		all[id] = p
	case b.offset <= p.newest().offset:
		return
	case epoch != p.epoch:
		p.count = 0
	case p.count == recentBatches:
		p.count = copy(p.batches[:], p.batches[1:])
	}
	p.epoch, p.batches[p.count] = epoch, b
	p.count++
}

func (all producers) forgetHalf() {
	offsets := make([]uint64, 0, len(all))
	for _, p := range all {
		offsets = append(offsets, p.newest().offset)
	}
	slices.Sort(offsets)
	median := offsets[len(offsets)/2]
	maps.DeleteFunc(all, func(_ int64, p *producer) bool { return p.newest().offset < median })
}

// appendProduced encodes a trailer field whose value is the offset. Its name has the other numbers.
func appendProduced(dst []byte, id int64, epoch int16, b producedBatch) []byte {
	var scratch [5 * binary.MaxVarintLen64]byte
	name := uvarint.Append(scratch[:0], uint64(id), uint64(epoch), uint64(b.sequence), uint64(b.records), uint64(b.appended))
	return appendField(dst, produced, name, b.offset)
}

// apply reverses appendProduced.
func (all producers) apply(name []byte, offset uint64) {
	in := uvarint.Reader{Rest: name}
	id, epoch := int64(in.Next()), int16(in.Next())
	b := producedBatch{offset: offset, sequence: int32(in.Next()), records: int32(in.Next()), appended: int64(in.Next())}
	if !in.Malformed {
		all.add(id, epoch, b)
	}
}

func (all producers) appendTo(dst []byte) []byte {
	for id, p := range all {
		for _, b := range p.batches[:p.count] {
			dst = appendProduced(dst, id, p.epoch, b)
		}
	}
	return dst
}

func (o *Options) producerExpiry() int64 { return cmp.Or(o.ProducerExpiry, producerExpiry) }

func (o *Options) pruneInterval() int64 { return min(pruneInterval, o.producerExpiry()) }

// expireProducers keeps those with an open transaction. l.mu is held.
func (l *Log) expireProducers(now int64) {
	o := &l.set.o
	if since := now - l.prunedAt; since >= o.pruneInterval() || since < -ClockTolerance {
		l.prunedAt = now
		maps.DeleteFunc(l.producers, func(id int64, p *producer) bool {
			_, open := l.transactions.open[id]
			return !open && now-p.newest().appended > o.producerExpiry()
		})
	}
}

// AppendKafka appends a batch and returns its offset. For a batch that an idempotent producer has
// sent before, it returns the earlier offset, and replaces an AppendTime with the earlier one. The
// producer's sequence number is stored in the same chunk as the batch, so a crash keeps both or neither.
func (l *Log) AppendKafka(b *kafka.Checked, now int64) (offset uint64, duplicate bool, e *kafka.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.config.Suspended {
		return 0, false, kafka.Errorf(kafka.UnknownTopicOrPartition, "the stream is deleted")
	}
	original, e := l.producers.check(b.Batch, l.gaps)
	if e != nil {
		return 0, false, e
	}
	if original != nil {
		if b.AppendTime >= 0 {
			b.AppendTime = original.appended
		}
		return original.offset, true, nil
	}
	if e := l.checkTransaction(b); e != nil {
		return 0, false, e
	}
	l.followClock(now)
	begins := l.beginsTransaction(b.Batch)
	if begins {
		l.closeChunk()
	}
	buf := l.reserve(Kafka, len(b.Batch))
	offset = l.appended.next
	buf.B = append(buf.B, b.Batch...)
	kafka.Batch(buf.B[len(buf.B)-len(b.Batch):]).Place(offset)
	if b.Newest >= 0 {
		l.raiseRecordTime(b.Newest)
	} else { // retention must not take the records for old ones
		l.raiseRecordTime(now)
	}
	l.count(b.Count(), now)
	if id, epoch, sequence := b.Producer(); id >= 0 {
		stored := producedBatch{offset, now, sequence, int32(b.Count())}
		l.producers.add(id, epoch, stored)
		l.addFields(appendProduced(l.trailer, id, epoch, stored))
		if begins {
			l.openTransaction(id, offset)
		}
	}
	l.account()
	return offset, false, nil
}

// ProducerState describes an idempotent Kafka producer of a stream.
type ProducerState struct {
	ID           int64
	Epoch        int16
	LastSequence int32
	LastUsed     int64 // Unix ms
	Transaction  int64 // first offset of its open transaction, or -1
}

// Producers lists the producers that the stream remembers, in no order.
func (l *Log) Producers() []ProducerState {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]ProducerState, 0, len(l.producers))
	for id, p := range l.producers {
		last := (p.newest().sequence + p.newest().records - 1) & math.MaxInt32
		s := ProducerState{ID: id, Epoch: p.epoch, LastSequence: last, LastUsed: p.newest().appended, Transaction: -1}
		if first, open := l.transactions.open[id]; open {
			s.Transaction = int64(first)
		}
		list = append(list, s)
	}
	return list
}
