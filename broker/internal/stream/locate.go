package stream

import "github.com/firemq/firemq/internal/offload"

// maxEstimates is how many probes of a search assume a steady rate of messages of equal size.
const maxEstimates = 4

// estimate chooses the probes of a search in an offloaded segment, where each is a request. It aims just
// before the wanted key, and then just after it. The zero value bisects.
type estimate struct {
	left            int   // probes until it bisects
	near            int64 // about the width of one request
	lowKey, highKey int64 // at the ends of the range; 0 if unknown
}

// next returns the distance of the next probe from the start of a range.
func (e *estimate) next(width, wanted int64) int64 {
	if e.left <= 0 || width <= e.near || e.lowKey == 0 || wanted < e.lowKey || wanted >= e.highKey {
		return width / 2
	}
	distance := int64(float64(width) * float64(wanted-e.lowKey) / float64(e.highKey-e.lowKey))
	if distance > e.near {
		return distance - e.near
	}
	return e.near
}

// bisection is the state of locate, which an error can interrupt.
type bisection struct {
	probed bool
	high   int64 // the first wanted chunk is not far after this position
	estimate
}

// relocate makes the reader search for its offset before the next read.
func (r *Reader) relocate() { r.located, r.search = false, bisection{} }

// locate bisects the segment until the first wanted chunk is near.
func (r *Reader) locate() error {
	r.Passed = max(r.Passed, r.file.first)
	b := &r.search
	if !b.probed {
		*b = bisection{high: r.file.size, estimate: estimate{near: readAhead}}
	}
	if !b.probed && r.file.offloaded {
		b.left, b.near = maxEstimates, offload.ProbeBytes
		b.lowKey = r.searchKey(max(r.next, r.file.first), r.file.after)
		b.highKey = r.searchKey(r.log.endOf(&r.file.segment))
	}
	for b.high-r.pos > b.near && (max(r.From, r.resume) > r.file.first || r.time.since > r.file.after) {
		middle := r.pos + b.next(b.high-r.pos, r.searchKey(max(r.From, r.resume), r.time.since))
		at, h, err := r.file.findHeader(middle)
		if err != nil {
			return err
		}
		b.probed = true
		b.left--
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
	return 1 + int64(offset)
}

// endOf returns the offset and the time at which a segment ends, or zeros if it is gone.
func (l *Log) endOf(s *segment) (offset uint64, time int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.indexOf(s); i >= 0 {
		offset, time, _ = l.segmentEnd(i)
		offset = max(uint64(l.gaps.Last(offset)+1), s.first)
	}
	return offset, time
}
