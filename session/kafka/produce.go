package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

const (
	// maxExpandedRequest limits the uncompressed size of all batches in one request.
	maxExpandedRequest = 256 << 20
	keptPartitions     = 256 // capacity of scratch slices that outlasts a burst
	// batchesPerTurn is how many batches of a request are admitted or stored in one turn.
	batchesPerTurn = 1024
)

// producer is the state of a connection's Produce requests.
type producer struct {
	// Owned by the reader, or by the goroutine for which it waits.
	request     wire.Produce
	kept        bool        // request no longer aliases the input
	denied      *wire.Error // the user may not use the request's transactional ID
	batches     []batch     // of request.Partitions
	response    kmsg.ProduceResponse
	partitions  []kmsg.ProduceResponseTopicPartition
	commits     uint64 // so far
	uncommitted bool   // the turn has handled a request
	unawaited   bool   // responses may be pending, of which Conn.Kept does not know

	// Guarded by the outbox.
	pending   []byte // the responses that wait for a commit
	ends      []int  // of each unconfirmed commit's responses in pending
	confirmed uint64
}

// batch is one partition of a request.
type batch struct {
	wire.Checked
	topic   *broker.KafkaTopic
	stream  *broker.Queue
	codec   int // with which the topic stores it, or -1 for the producer's
	err     *wire.Error
	unadded bool // see findUnadded
}

func (s *Session) produce() {
	p := &s.producer
	if !p.request.Parse(&s.request) {
		s.malformed()
		return
	}
	p.batches, p.partitions, p.denied = p.batches[:0], p.partitions[:0], nil
	if id := p.request.TransactionalID; id != "" {
		if s.closeIfVersionsChanged() {
			return
		}
		p.denied = s.checkTransactionalID(id, acl.Write)
	}
	if len(p.request.Partitions) > batchesPerTurn {
		s.keepProduce()
		walk(s, p.request.Partitions, lookupCost, func(part *wire.ProducePartition) {
			p.batches = append(p.batches, s.admitBatch(part))
		}, s.storeWhenRoom)
		return
	}
	size, compressed := 0, false
	for _, part := range p.request.Partitions {
		p.batches = append(p.batches, s.admitBatch(&part))
		b, _ := wire.CutBatch(part.Records)
		size += len(part.Records)
		compressed = compressed || b != nil && b.Compressed() || p.batches[len(p.batches)-1].needsRecoding(b)
	}
	transaction := s.findUnadded()
	if !compressed && transaction <= maxInlineTransaction && !s.awaitsSpace() && s.conn.ReserveStreamWrite(size) {
		p.check()
		if transaction > 0 {
			s.conn.Charge(recordCost + transaction)
			s.addUnadded()
		}
		s.store(len(p.batches))
		return
	}
	// Decompression and a large transaction's record are too slow for an event loop, and the input is
	// gone when the disk has space.
	s.keepProduce()
	s.storeWhenRoom()
}

// keepProduce copies the request, so that it outlasts the turn.
func (s *Session) keepProduce() {
	if s.producer.kept {
		return
	}
	s.producer.kept = true
	s.request = s.request.Clone()
	s.producer.request.Parse(&s.request)
}

func (s *Session) checkAndStore() {
	end := s.wait()
	go func() {
		s.producer.check()
		s.producer.recode(s.opt.MaxMessageSize)
		if s.findUnadded() > 0 {
			s.addUnadded()
		}
		end(s.storeWhenFits)
	}()
}

// admitBatch applies the checks that need no look at the records.
func (s *Session) admitBatch(part *wire.ProducePartition) (b batch) {
	switch acks := s.producer.request.Acks; {
	case acks < -1 || acks > 1:
		b.err = wire.Errorf(wire.InvalidRequiredAcks, "acks must be 0, 1 or all")
	case s.producer.denied != nil:
		b.err = s.producer.denied
	case len(part.Records) > s.opt.MaxMessageSize:
		b.err = wire.Errorf(wire.MessageTooLarge, "the record batch of %d bytes exceeds the limit of %d; see --max-message-size",
			len(part.Records), s.opt.MaxMessageSize)
	default:
		b.topic, b.stream, b.err = s.requestedPartition(part.Topic, part.Index, acl.Write)
	}
	if b.err == nil && s.throttle != nil {
		b.err = s.limitBatch(b.stream, part.Records)
	}
	if b.err == nil {
		b.codec = b.stream.Stream().Settings().Batch.Codec
	}
	return b
}

// check validates the admitted batches. A stored batch that is invalid or a decompression bomb would
// otherwise stop every consumer of the partition.
func (p *producer) check() {
	expanded := 0
	for i := range p.batches {
		switch b := &p.batches[i]; {
		case b.err != nil:
		case expanded > maxExpandedRequest:
			b.err = wire.Errorf(wire.MessageTooLarge, "the batches of one request expand to more than %d bytes; lower max.request.size", maxExpandedRequest)
		default:
			b.Checked, b.err = wire.Check(p.request.Partitions[i].Records)
			expanded += b.Expanded
		}
	}
}

// storeWhenFits stores the remaining batches of the request, over as many turns as that takes.
func (s *Session) storeWhenFits() {
	p := &s.producer
	next := p.batches[len(p.partitions):]
	n, size := min(len(next), batchesPerTurn), 0
	for i := range n {
		size += len(next[i].Batch)
	}
	if s.conn.ReserveStreamWrite(size) {
		s.store(n)
		if n < len(next) {
			end := s.wait()
			end(s.storeWhenFits)
		}
		return
	}
	s.conn.AwaitStreamWrite(size, func(end func()) {
		s.peer.Do(func() {
			defer end()
			if !s.conn.Account().Closed() {
				s.storeWhenFits()
				s.peer.EndTurn()
			}
		})
	})
}

// store appends the valid ones of the next n batches, for the commit at the end of the turn.
func (s *Session) store(n int) {
	p := &s.producer
	p.partitions = slices.Grow(p.partitions, len(p.batches)-len(p.partitions))
	for range n {
		i := len(p.partitions)
		p.partitions = append(p.partitions, s.storeBatch(p.request.Partitions[i].Index, &p.batches[i]))
	}
	p.uncommitted = true
	s.conn.Charge(n * batchCost)
	if len(p.partitions) == len(p.batches) {
		s.finishProduce()
	}
}

// finishProduce queues the response for the commit at the end of the turn.
func (s *Session) finishProduce() {
	p := &s.producer
	listsRecords := p.request.Acks != 0 && p.hasInvalidRecords()
	if listsRecords {
		s.keepProduce()
	}
	topics := p.response.Topics[:0]
	for i, part := range p.request.Partitions {
		if i == 0 || p.request.Partitions[i-1].Topic != part.Topic {
			topics = append(topics, kmsg.ProduceResponseTopic{Topic: part.Topic.Name, TopicID: part.Topic.ID, Partitions: p.partitions[i:i]})
		}
		t := &topics[len(topics)-1]
		t.Partitions = t.Partitions[:len(t.Partitions)+1]
	}
	p.response.Topics = topics
	if s.throttle != nil {
		p.response.ThrottleMillis = s.chargeProduced()
	}
	if listsRecords {
		s.respondWithRecordErrors()
		return
	}
	if p.request.Acks != 0 {
		s.peer.Lock()
		pending := appendResponse(p.pending, &s.request, &p.response)
		if pending != nil {
			p.pending = pending
		}
		s.peer.Outbox.Unlock() // nothing is staged
		if pending == nil {
			s.failOnLongString()
		}
	}
	s.endProduce()
}

// endProduce reports the request's last failure, and releases the request.
func (s *Session) endProduce() {
	p := &s.producer
	var failure *wire.Error
	for i := range p.batches {
		if e := p.batches[i].err; e != nil && e.Code != postponedCode { // retries would flood the log
			failure = e
		}
	}
	if failure != nil && p.request.Acks == 0 {
		s.fail("a request with acks=0 failed: " + failure.Text) // the client then refreshes its metadata
	} else if failure != nil {
		s.refused(failure)
	}
	s.request = wire.Request{}
	p.release()
}

func (s *Session) storeBatch(index int32, b *batch) (r kmsg.ProduceResponseTopicPartition) {
	r.Default()
	r.Partition, r.BaseOffset = index, -1
	if b.err == nil {
		var offset uint64
		if b.Transactional() {
			b.OwnEpoch = s.request.Version >= firstProduceOfVersion2
			offset, b.err = s.groups.Produce(s.producer.request.TransactionalID, s.ch, b.stream, &b.Checked)
		} else {
			offset, b.err = s.ch.Produce(b.stream, &b.Checked)
		}
		first, _ := b.stream.Stream().Range()
		if b.err == nil {
			r.BaseOffset, r.LogAppendTime = int64(offset), b.AppendTime
		}
		r.LogStartOffset = int64(first)
	}
	r.ErrorCode, r.ErrorMessage = b.err.Fields()
	r.ErrorCode = abortableCode(r.ErrorCode, s.request.Version >= 11)
	return r
}

// release drops the references to the input.
func (p *producer) release() {
	p.request.TransactionalID = ""
	p.kept = false
	clear(p.request.Partitions)
	clear(p.batches)
	clear(p.response.Topics)
	if len(p.batches) > keptPartitions {
		p.request.Partitions, p.batches, p.partitions, p.response.Topics = nil, nil, nil, nil
	}
}

// commitProduced starts the commit of the turn's requests.
func (s *Session) commitProduced() {
	p := &s.producer
	if !p.uncommitted {
		return
	}
	p.uncommitted, p.unawaited = false, true
	p.commits++
	s.peer.Lock()
	p.ends = append(p.ends, len(p.pending))
	s.peer.Outbox.Unlock()
	s.ch.CommitProduced(p.commits)
}

// awaitProduced makes the next barrier wait for the responses to all Produce requests.
func (s *Session) awaitProduced() {
	if s.state != open {
		return
	}
	s.commitProduced()
	if s.producer.unawaited {
		s.producer.unawaited = false
		s.ch.AwaitConfirms()
	}
}

func (s sink) Confirm(commits uint64, _ bool) {
	p := &s.producer
	n := int(commits - p.confirmed)
	size := p.ends[n-1]
	if size > 0 {
		s.peer.Replied()
		s.peer.Append(p.pending[:size])
	}
	p.confirmed, p.ends = commits, slices.Delete(p.ends, 0, n)
	for i := range p.ends {
		p.ends[i] -= size
	}
	p.pending = slices.Delete(p.pending, 0, size)
	if len(p.pending) == 0 {
		p.pending = reuse(p.pending)
	}
}
