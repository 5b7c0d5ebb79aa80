package stream

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
)

// A stream record in the journal is a sequence of items, each about one stream. Integers are
// uvarints, and a byte string follows its length.
//
//	queue id, item kind
//	with itemComplete: the definition
//	unless itemDeleted:
//	  next offset, timestamp, first offset of the last chunk
//	  number of the newest expired segment, or 0
//	  count of segments; each: number, first offset, time, salt, size, skipped offsets
//	  tracked values, as trailer fields
//	  how many bytes at the end of the stream are not in its files
//	  chunks
//
// A change has only the segments, tracked values and chunks that are new since the previous item.
const (
	itemChange = 1 + iota
	itemComplete
	itemDeleted
)

var errRecord = errors.New("malformed stream record")

func appendBytes(b, value []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// appendItem requires l.mu and no open chunk.
func (l *Log) appendItem(b []byte) []byte {
	segments, tracked, from := l.segments, l.unsealed, l.promised
	switch {
	case l.deleted:
		return uvarint.Append(b, l.ID, itemDeleted)
	case l.described:
		b = uvarint.Append(b, l.ID, itemChange)
		n := len(segments)
		for n > 0 && segments[n-1].base+segments[n-1].size > l.sealed {
			n--
		}
		segments, from = segments[n:], max(from, l.sealed)
		tracked = l.appendNewGap(tracked)
	default:
		b = appendBytes(uvarint.Append(b, l.ID, itemComplete), l.config.Definition)
		tracked = l.transactions.appendAborted(l.appendTracking(nil))
	}
	e := &l.appended
	b = uvarint.Append(b, e.next, uint64(e.timestamp), e.lastChunk, l.lastExpired, uint64(len(segments)))
	for i := range segments {
		s := &segments[i]
		b = uvarint.Append(b, s.number, s.first, uint64(s.after), uint64(s.salt), uint64(s.size), s.skipped)
	}
	b = uvarint.Append(appendBytes(b, tracked), uint64(e.at-l.promised), uint64(e.at-from))
	return l.appendBuffered(b, from, e.at)
}

// replayed is what the journal knows about a stream.
type replayed struct {
	end         end // without an address
	definition  []byte
	segments    []segment
	lastExpired uint64
	tracking
	unstored int64
	tail     []byte // whole chunks; the last unstored bytes of the stream, unless a record is lost

	completeAt, changedAt uint64 // journal positions of the last such item, and of the last item
}

// Replay applies the stream record at a journal position. It must precede Scan.
func (s *Set) Replay(pos uint64, body []byte) error {
	s.journaled.Store(true)
	in := decoder{uvarint.Reader{Rest: body}}
	for len(in.Rest) > 0 && !in.Malformed {
		l, kind := s.Log(in.Next()), in.Next()
		switch kind {
		case itemDeleted:
			l.replayed = nil
			s.removals.Add(1)
			continue
		case itemComplete:
			l.replayed = &replayed{definition: slices.Clone(in.bytes()), tracking: newTracking(), completeAt: pos}
		case itemChange:
			if l.replayed == nil {
				l.replayed = &replayed{tracking: newTracking()}
			}
		default:
			return errRecord
		}
		l.replayed.changedAt = pos
		l.replayed.apply(&in)
		if r := l.replayed; r.lastExpired > 0 || r.tracked[startKey] > 0 || r.tracked[cleanKey] > 0 {
			s.removals.Add(1)
		}
	}
	if in.Malformed {
		return errRecord
	}
	return nil
}

func (r *replayed) apply(in *decoder) {
	r.end = end{next: in.Next(), timestamp: int64(in.Next()), lastChunk: in.Next()}
	r.lastExpired = in.Next()
	n := in.Next()
	r.segments = slices.Grow(r.segments, int(min(n, uint64(len(in.Rest)))))
	for ; n > 0 && !in.Malformed; n-- {
		s := segment{
			number: in.Next(), first: in.Next(), after: int64(in.Next()), salt: uint32(in.Next()),
			size: in.size(), skipped: in.Next(),
		}
		for len(r.segments) > 0 && r.segments[len(r.segments)-1].number >= s.number {
			r.segments = r.segments[:len(r.segments)-1]
		}
		r.segments = append(r.segments, s)
	}
	for len(r.segments) > 0 && r.segments[0].number <= r.lastExpired {
		r.segments = r.segments[1:]
	}
	r.applyTrailer(in.bytes())
	r.unstored = in.size()
	r.tail = append(r.tail, in.chunks()...)
	for len(r.tail) > 0 {
		h := decodeHeader(r.tail)
		if int64(len(r.tail))-h.size() < r.unstored {
			return
		}
		r.tail = r.tail[h.size():]
	}
	r.tail = nil
}

// decoder reads the fields of a record.
type decoder struct{ uvarint.Reader }

func (d *decoder) size() int64 {
	v := d.Next()
	d.Malformed = d.Malformed || v > math.MaxInt64>>8
	return int64(v)
}

func (d *decoder) bytes() (b []byte) {
	n := d.Next()
	if n > uint64(len(d.Rest)) {
		d.Malformed = true
		return nil
	}
	b, d.Rest = d.Rest[:n], d.Rest[n:]
	return b
}

// chunks is bytes for a sequence of whole chunks. The journal has verified their content.
func (d *decoder) chunks() []byte {
	all := d.bytes()
	for b := all; len(b) > 0; {
		size := int64(headerSize)
		if len(b) >= headerSize {
			h := decodeHeader(b)
			size = h.size()
		}
		if size > int64(len(b)) {
			d.Malformed = true
			return nil
		}
		b = b[size:]
	}
	return all
}
