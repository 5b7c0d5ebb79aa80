package stream

import "github.com/firemq/firemq/internal/offload"

// maxEstimates is how many probes of a search assume a steady rate of messages of equal size.
const maxEstimates = 4

// bisection is the state of locate, which an error can interrupt.
type bisection struct {
	probes int
	high   int64 // the first wanted chunk is not far after this position
	near   int64 // the distance that is read instead of searched

	lowKey, highKey int64 // at Reader.pos and at high; see searchKey
}

// relocate makes the reader search for its offset before the next read.
func (r *Reader) relocate() { r.located, r.search = false, bisection{} }

// locate bisects the segment until the first wanted chunk is near.
func (r *Reader) locate() error {
	r.Passed = max(r.Passed, r.file.first)
	b := &r.search
	if b.probes == 0 {
		*b = bisection{high: r.file.size, near: readAhead}
	}
	if b.probes == 0 && r.file.offloaded {
		b.near = offload.ProbeBytes
		b.lowKey = r.searchKey(max(r.next, r.file.first), r.file.after)
		b.highKey = r.searchKey(r.log.endOf(&r.file.segment))
	}
	for b.high-r.pos > b.near && (max(r.From, r.resume) > r.file.first || r.time.since > r.file.after) {
		middle := r.nextProbe()
		at, h, err := r.file.findHeader(middle)
		if err != nil {
			return err
		}
		b.probes++
		if r.file.offloaded { // finding a header downloads much of a chunk
			b.near = max(b.near, 2*h.size())
		}
		switch key := r.searchKey(h.End(), h.Timestamp); {
		case at == r.file.size:
			b.high = middle
		case r.wants(h.End(), h.Timestamp):
			b.high, b.highKey = middle, key
		default:
			r.pos, b.lowKey = at+h.size(), key
			r.Passed = h.End()
		}
	}
	r.located = true
	return nil
}

// searchKey returns the value by which the reader searches in its segment.
func (r *Reader) searchKey(offset uint64, time int64) int64 {
	if r.time.since > r.file.after {
		return time
	}
	return int64(offset)
}

// nextProbe interpolates in an offloaded segment, where each probe is a request. It aims just before the
// wanted chunk, and then just after it.
func (r *Reader) nextProbe() int64 {
	b := &r.search
	width, wanted := b.high-r.pos, r.searchKey(max(r.From, r.resume), r.time.since)
	if !r.file.offloaded || b.probes >= maxEstimates || wanted < b.lowKey || wanted >= b.highKey {
		return r.pos + width/2
	}
	distance := int64(float64(width) * float64(wanted-b.lowKey) / float64(b.highKey-b.lowKey))
	if distance > b.near {
		return r.pos + distance - b.near
	}
	return r.pos + b.near
}

// endOf returns the offset and the time at which a segment ends, or zeros if it is gone.
func (l *Log) endOf(s *segment) (offset uint64, time int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.indexOf(s); i >= 0 {
		offset, time, _ = l.segmentEnd(i)
	}
	return offset, time
}
