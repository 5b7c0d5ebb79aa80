package store

import (
	"encoding/binary"
	"fmt"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/journal"
)

// The payload of a publish record starts with this little-endian head:
//
//	0      encoding (message.Encoding)
//	1      flags
//	2      priority
//	3      exchange length
//	4      routing key length
//	5..7   zero
//	8..11  properties length
//	12..15 BCC keys length
//	16..23 the publisher's TTL in ms; negative for none
//	+8     due time in Unix ms, with flagDue
//	+8     publish time in Unix ms, with flagPublishTime
//
// Exchange, routing key, BCC keys, properties and body follow.
const (
	minHeadSize = 24
	maxHeadSize = minHeadSize + 16
)

const (
	flagPersistent = 1 << iota // without it, only a quorum queue recovers the message
	flagHeaders
	flagDue
	flagPublishTime
	flagPriority // the publisher has set one, even if it is 0
	flagDurable  // every durable queue recovers the message, although it is not persistent
)

var le = binary.LittleEndian

// weight is what a message counts towards the journal's live bytes, for each of its queues.
func weight(bodySize uint32) int64 { return int64(bodySize) + 128 }

// RecordSize returns the maximum size of the record that publishes m to the given number of queues.
func RecordSize(m *message.Message, queues int) int64 {
	return journal.MessageSize(queues, maxHeadSize+len(m.Bytes()))
}

func encodeHead(h *[maxHeadSize]byte, m *message.Message) []byte {
	key, blind, props, body := m.Split()
	flags := byte(flagPublishTime)
	if m.Persistent {
		flags |= flagPersistent
	} else if m.Durable() {
		flags |= flagDurable
	}
	if m.HasPriority() {
		flags |= flagPriority
	}
	if m.HasHeaders {
		flags |= flagHeaders
	}
	n := minHeadSize
	if m.Delay > 0 {
		flags |= flagDue
		le.PutUint64(h[n:], uint64(m.Due(m.Taken)))
		n += 8
	}
	h[0], h[1], h[2], h[3], h[4] = byte(m.Encoding), flags, m.Priority, byte(key), byte(blind-key)
	le.PutUint32(h[8:], uint32(body-props))
	le.PutUint32(h[12:], uint32(props-blind))
	le.PutUint64(h[16:], uint64(m.Expiration))
	le.PutUint64(h[n:], uint64(m.Taken))
	return h[:n+8]
}

// record is a parsed publish payload. Its slices alias the payload.
type record struct {
	message.Attributes
	due                               int64
	durable                           bool // see message.Attributes.Durable
	exchange, key, blind, props, body []byte
}

func parseRecord(p []byte) (r record, err error) {
	if len(p) < minHeadSize {
		return r, shortRecord(p)
	}
	flags := p[1]
	exchange := minHeadSize + 8*int(flags&flagDue/flagDue+flags&flagPublishTime/flagPublishTime)
	key := exchange + int(p[3])
	blind := key + int(p[4])
	props := blind + int(le.Uint32(p[12:]))
	body := props + int(le.Uint32(p[8:]))
	if len(p) < body {
		return r, shortRecord(p)
	}
	r.Encoding, r.Priority, r.Expiration = message.Encoding(p[0]), p[2], int64(le.Uint64(p[16:]))
	r.Persistent, r.HasHeaders = flags&flagPersistent != 0, flags&flagHeaders != 0
	r.durable = flags&(flagPersistent|flagDurable) != 0
	r.NotePriority(flags&flagPriority != 0)
	if flags&flagDue != 0 {
		r.due = int64(le.Uint64(p[minHeadSize:]))
	}
	if flags&flagPublishTime != 0 {
		r.Taken = int64(le.Uint64(p[exchange-8:]))
	}
	r.exchange, r.key, r.blind, r.props, r.body = p[exchange:key], p[key:blind], p[blind:props], p[props:body], p[body:]
	return r, nil
}

func shortRecord(p []byte) error {
	return fmt.Errorf("publish record of %d bytes is shorter than its head declares", len(p))
}
