package kafka

import (
	"cmp"
	"encoding/binary"
)

// FetchResponse is a response of the versions 4 to 18. It is encoded without its records, so that
// those can be sent from the buffers into which they were read.
type FetchResponse struct {
	Version        int16
	CorrelationID  int32
	ThrottleMillis int32
	ErrorCode      int16
	SessionID      int32
	Partitions     []FetchedPartition // consecutive ones of a topic share its entry
}

// FetchedPartition is one partition of a FetchResponse.
type FetchedPartition struct {
	Topic         *Topic // the same pointer for all partitions of a topic
	Index         int32
	ErrorCode     int16
	HighWatermark int64
	LastStable    int64
	LogStart      int64
	Aborted       []AbortedTransaction
	RecordBytes   int
	RecordsAt     int // set by AppendTo: the position in its result at which the records belong
}

// AbortedTransaction tells a client which batches of a response to drop.
type AbortedTransaction struct{ Producer, First int64 }

// MaxSize returns an upper bound of the bytes that AppendTo adds.
func (r *FetchResponse) MaxSize() int {
	const perItem = 48 // the header, or the other fields of a topic or a partition
	size := perItem * (1 + len(r.Partitions))
	for rest := r.Partitions; len(rest) > 0; rest = rest[sameTopic(rest):] {
		size += perItem + len(rest[0].Topic.Name)
	}
	for i := range r.Partitions {
		const perAborted = 17
		size += perAborted * len(r.Partitions[i].Aborted)
	}
	return size
}

// sameTopic returns how many of the first partitions belong to one topic.
func sameTopic(list []FetchedPartition) int {
	n := 1
	for n < len(list) && list[n].Topic == list[0].Topic {
		n++
	}
	return n
}

// AppendTo appends the frame without the records. The frame's size includes them.
func (r *FetchResponse) AppendTo(dst []byte) []byte {
	e := encoder{b: dst, flexible: r.Version >= fetchFlexible}
	e.int32(0) // the size
	e.int32(r.CorrelationID)
	e.noTags()
	e.int32(r.ThrottleMillis)
	if r.Version >= fetchWithSessions {
		e.int16(r.ErrorCode)
		e.int32(r.SessionID)
	}
	topics, records := 0, 0
	for rest := r.Partitions; len(rest) > 0; rest = rest[sameTopic(rest):] {
		topics++
	}
	e.length(topics)
	for rest := r.Partitions; len(rest) > 0; {
		n := sameTopic(rest)
		e.topic(rest[0].Topic, r.Version)
		e.length(n)
		for i := range n {
			rest[i].encode(&e, r.Version)
			records += rest[i].RecordBytes
		}
		e.noTags()
		rest = rest[n:]
	}
	e.noTags()
	be.PutUint32(e.b[len(dst):], uint32(len(e.b)-len(dst)-4+records))
	return e.b
}

func (p *FetchedPartition) encode(e *encoder, version int16) {
	e.int32(p.Index)
	e.int16(p.ErrorCode)
	e.int64(p.HighWatermark)
	e.int64(p.LastStable)
	if version >= fetchWithLogStart {
		e.int64(p.LogStart)
	}
	e.length(cmp.Or(len(p.Aborted), -1))
	for _, a := range p.Aborted {
		e.int64(a.Producer)
		e.int64(a.First)
		e.noTags()
	}
	if version >= fetchWithReplica {
		e.int32(-1) // no preferred replica
	}
	e.length(p.RecordBytes) // librdkafka rejects null records
	p.RecordsAt = len(e.b)
	e.noTags()
}

// encoder is the counterpart of decoder.
type encoder struct {
	b        []byte
	flexible bool
}

func (e *encoder) int16(n int16) { e.b = be.AppendUint16(e.b, uint16(n)) }
func (e *encoder) int32(n int32) { e.b = be.AppendUint32(e.b, uint32(n)) }
func (e *encoder) int64(n int64) { e.b = be.AppendUint64(e.b, uint64(n)) }

// length writes the size of an array or a byte string, or -1 for null.
func (e *encoder) length(n int) {
	if e.flexible {
		e.b = binary.AppendUvarint(e.b, uint64(n+1))
	} else {
		e.int32(int32(n))
	}
}

func (e *encoder) text(s string) {
	if e.flexible {
		e.length(len(s))
	} else {
		e.int16(int16(len(s)))
	}
	e.b = append(e.b, s...)
}

func (e *encoder) topic(t *Topic, version int16) {
	if version < FirstWithTopicIDs {
		e.text(t.Name)
	} else {
		e.b = append(e.b, t.ID[:]...)
	}
}

func (e *encoder) noTags() {
	if e.flexible {
		e.b = append(e.b, 0)
	}
}
