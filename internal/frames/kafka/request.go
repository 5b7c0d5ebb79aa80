package kafka

import (
	"bytes"
	"encoding/binary"
	"unsafe"
)

var be = binary.BigEndian

// decoder consumes rest. After a malformed field it returns zero values.
type decoder struct {
	rest      []byte
	malformed bool
	flexible  bool // lengths are varints, and structures end with tagged fields
}

func (d *decoder) fail() {
	d.rest, d.malformed = nil, true
}

// take returns nil if n is -1, which stands for null.
func (d *decoder) take(n int64) []byte {
	if n == -1 {
		return nil
	}
	if n < 0 || n > int64(len(d.rest)) {
		d.fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) int16() int16 {
	if b := d.take(2); b != nil {
		return int16(be.Uint16(b))
	}
	return 0
}

func (d *decoder) int32() int32 {
	if b := d.take(4); b != nil {
		return int32(be.Uint32(b))
	}
	return 0
}

func (d *decoder) uvarint(maxBytes int) uint64 {
	if b := d.rest; len(b) > 0 && b[0] < 0x80 {
		d.rest = b[1:]
		return uint64(b[0])
	}
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || n > maxBytes {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func zigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

func (d *decoder) varint() int64  { return zigzag(d.uvarint(binary.MaxVarintLen32)) }
func (d *decoder) varlong() int64 { return zigzag(d.uvarint(binary.MaxVarintLen64)) }

// length reads the size of an array or a byte string, or -1.
func (d *decoder) length() int64 {
	if d.flexible {
		return int64(d.uvarint(binary.MaxVarintLen32)) - 1
	}
	return int64(d.int32())
}

func (d *decoder) text() []byte {
	if d.flexible {
		return d.take(d.length())
	}
	return d.take(int64(d.int16()))
}

// FirstWithTopicIDs is the version from which Produce and Fetch have IDs instead of names.
const FirstWithTopicIDs = 13

// Topic has either the name or the ID of a topic, depending on the version of the request.
type Topic struct {
	Name string
	ID   [16]byte
}

// topic returns a name that aliases the input.
func (d *decoder) topic(version int16) (t Topic) {
	if version < FirstWithTopicIDs {
		return Topic{Name: borrowed(d.text())}
	}
	copy(t.ID[:], d.take(int64(len(t.ID))))
	return t
}

func (d *decoder) skipTags() {
	if !d.flexible {
		return
	}
	for n := d.uvarint(binary.MaxVarintLen32); n > 0 && !d.malformed; n-- {
		d.uvarint(binary.MaxVarintLen32)
		d.take(int64(d.uvarint(binary.MaxVarintLen32)))
	}
}

func borrowed(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Request is a request without its size. ClientID and the body alias the input.
type Request struct {
	Key, Version  int16
	CorrelationID int32
	ClientID      string
	rest          []byte
}

// ParseRequest reads the header up to the client ID.
func ParseRequest(frame []byte) (r Request, ok bool) {
	d := decoder{rest: frame}
	r = Request{Key: d.int16(), Version: d.int16(), CorrelationID: d.int32(), ClientID: borrowed(d.text())}
	r.rest = d.rest
	return r, !d.malformed
}

// Clone returns a request that does not alias the input. It has no client ID.
func (r *Request) Clone() Request {
	return Request{Key: r.Key, Version: r.Version, CorrelationID: r.CorrelationID, rest: bytes.Clone(r.rest)}
}

// Body returns what follows the header, which is longer in the flexible versions of an API.
func (r *Request) Body(flexible bool) (body []byte, ok bool) {
	d := decoder{rest: r.rest, flexible: flexible}
	d.skipTags()
	return d.rest, !d.malformed
}

// MaxProduceItems limits the topics and partitions of one Produce request together.
const MaxProduceItems = 1 << 16

// Produce is a Produce request up to version 13. Its strings and records alias the input.
type Produce struct {
	TransactionalID string
	Acks            int16
	TimeoutMillis   int32
	Partitions      []ProducePartition
}

// ProducePartition has the records for one partition.
type ProducePartition struct {
	Topic   Topic
	Index   int32
	Records []byte
}

// ParseStart reads the fields before the topics, and reports whether r has them. r may be incomplete.
func (p *Produce) ParseStart(r *Request) bool { return !p.parseStart(r).malformed }

func (p *Produce) parseStart(r *Request) decoder {
	const firstWithTransactions, firstFlexible = 3, 9
	d := decoder{rest: r.rest, flexible: r.Version >= firstFlexible}
	d.skipTags()
	p.TransactionalID = ""
	if r.Version >= firstWithTransactions {
		p.TransactionalID = borrowed(d.text())
	}
	p.Acks = d.int16()
	p.TimeoutMillis = d.int32()
	return d
}

// Parse reuses p.Partitions, and reports whether the request is well-formed and within the limit.
func (p *Produce) Parse(r *Request) bool {
	d := p.parseStart(r)
	p.Partitions = p.Partitions[:0]
	topics := d.length()
	items := topics
	for ; topics > 0 && !d.malformed; topics-- {
		topic, partitions := d.topic(r.Version), d.length()
		items += max(partitions, 0)
		if items > MaxProduceItems {
			return false
		}
		for ; partitions > 0 && !d.malformed; partitions-- {
			p.Partitions = append(p.Partitions, ProducePartition{topic, d.int32(), d.take(d.length())})
			d.skipTags()
		}
		d.skipTags()
	}
	d.skipTags()
	return !d.malformed
}
