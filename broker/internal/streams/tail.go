package streams

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/stream"
)

// span is the offsets from first to end-1.
type span struct{ first, end uint64 }

// tail returns the offset from which a consumer gets the last n messages before end. Markers, aborted
// records and compacted offsets do not count, so it reads backwards in growing steps. If running
// returns false, it returns the offset that it has reached.
func (s *Stream) tail(n, end uint64, inTrash bool, running func() bool) (uint64, error) {
	first, _ := s.Range()
	gaps := s.Log.Gaps()
	for step := n; n > 0 && gaps.Count(first, end) > 0; step *= 2 {
		from := gaps.Back(end, min(step, gaps.Count(first, end)))
		spans, err := s.lastSpans(span{from, end}, n, inTrash, running)
		if err != nil || !running() {
			return from, err
		}
		for _, found := range slices.Backward(spans) {
			if found.end-found.first >= n {
				return found.end - n, nil
			}
			n -= found.end - found.first
		}
		end = from
	}
	return end, nil
}

// lastSpans returns up to n of the last runs of messages within a span.
func (s *Stream) lastSpans(within span, n uint64, inTrash bool, running func() bool) (spans []span, _ error) {
	reader := s.source.NewReader(at(within.first), func() {})
	reader.Continue = func(c *stream.Chunk) bool { return c.First < within.end && running() }
	defer reader.Close()
	reader.InTrash = inTrash
	reader.WaitForBucket(nil)
	for {
		c, err := reader.Next()
		if isDamage(err) { // the reader that follows the search reports it
			continue
		}
		if c == nil || c.First >= within.end {
			return spans, err
		}
		if found := (span{max(c.First, reader.From), min(c.End(), within.end)}); found.first < found.end {
			spans = append(spans, found)
		}
		if uint64(len(spans)) > n {
			spans = spans[1:]
		}
	}
}

// findLast moves a start at the newest chunk back, if that chunk has no committed message.
func (f *Feed) findLast() {
	for failing := false; f.Running(); failing = true {
		offset, err := f.stream.tail(1, f.searchEnd, false, f.Running)
		if err == stream.ErrDeleted { // Stop follows
			return
		}
		if err != nil {
			f.readFailed(err, failing)
			continue
		}
		if offset < f.from {
			f.reader.Close()
			f.reader = f.stream.source.NewReader(at(offset), f.wake)
		}
		f.position.Store(f.reader.From)
		return
	}
}
