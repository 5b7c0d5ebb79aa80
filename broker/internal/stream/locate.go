package stream

import "github.com/firemq/firemq/internal/offload"

// maxEstimates is how many probes of a search assume messages of equal size.
const maxEstimates = 4

// bisection is the state of locate, which an error can interrupt.
type bisection struct {
	probes int
	high   int64  // the first wanted chunk is not far after this position
	offset uint64 // near high; 0 if unknown
}

// relocate makes the reader search for its offset before the next read.
func (r *Reader) relocate() { r.located, r.search = false, bisection{} }

// locate bisects the segment until the first wanted chunk is near.
func (r *Reader) locate() error {
	r.Passed = max(r.Passed, r.file.first)
	b, near := &r.search, int64(readAhead)
	if b.probes == 0 {
		b.high = r.file.size
	}
	if r.file.offloaded {
		near = offload.ProbeBytes
	}
	for b.high-r.pos > near && (max(r.From, r.resume) > r.file.first || r.time.since > r.file.after) {
		middle := r.nextProbe(near)
		at, h, err := r.file.findHeader(middle)
		if err != nil {
			return err
		}
		b.probes++
		if at == r.file.size || r.wants(h.End(), h.Timestamp) {
			b.high, b.offset = middle, h.End()
		} else {
			r.pos = at + h.size()
			r.Passed = h.End()
		}
	}
	r.located = true
	return nil
}

// nextProbe interpolates in an offloaded segment, where each probe is a request. It aims just before the
// wanted offset, and then just after it.
func (r *Reader) nextProbe(near int64) int64 {
	b := &r.search
	if b.probes == 0 && r.file.offloaded {
		b.offset = r.log.endOf(&r.file.segment)
	}
	width, wanted := b.high-r.pos, max(r.From, r.resume)
	if !r.file.offloaded || b.probes >= maxEstimates || r.time.since > 0 || wanted < r.Passed || wanted >= b.offset {
		return r.pos + width/2
	}
	distance := int64(float64(width) * float64(wanted-r.Passed) / float64(b.offset-r.Passed))
	if distance > near {
		return r.pos + distance - near
	}
	return r.pos + near
}

// endOf returns the offset after a segment, or 0 if that is gone.
func (l *Log) endOf(s *segment) (end uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.indexOf(s); i >= 0 {
		end, _, _ = l.segmentEnd(i)
	}
	return end
}
