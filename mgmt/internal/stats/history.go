package stats

import (
	"encoding/binary"
	"slices"
	"sort"
	"time"
)

const (
	historyStep  = 60_000    // ms between snapshots
	historySpan  = 3_600_000 // ms
	historyTicks = uint64(historyStep * time.Millisecond / sampleEvery)
	maxSnapshots = historySpan/historyStep + 2 // the span starts and ends between snapshots
)

// snapshot is one row of a queue. It is packed as varints because most counters are small or zero.
type snapshot struct {
	time int64 // monotonic ms
	row  string
}

func (s snapshot) value(field int) int64 {
	var buf [256]byte
	rest := append(buf[:0], s.row...)
	for ; ; field-- {
		v, n := binary.Uvarint(rest)
		if field == 0 {
			return int64(v)
		}
		rest = rest[n:]
	}
}

// archive adds the newest sample to the history. An unchanged row is not stored again, so an idle
// queue has a single snapshot.
func (s *Series) archive() {
	now := s.clock.ago(0)
	// The last snapshot before the span supplies the values at its start.
	for len(s.history) > 1 && (s.history[1].time <= now-historySpan || len(s.history) >= maxSnapshots) {
		if s.history = slices.Delete(s.history, 0, 1); len(s.history) == 1 {
			s.history = slices.Clone(s.history) // release the capacity
		}
	}
	row := make([]byte, 0, 256)
	for _, v := range s.newest() {
		row = binary.AppendUvarint(row, uint64(v))
	}
	if n := len(s.history); n == 0 || s.history[n-1].row != string(row) {
		s.history = append(s.history, snapshot{now, string(row)})
	}
}

// archived returns a field's value at a time before the oldest recent sample. Lengths are observed
// values. Counters are interpolated, or rates would spike where the two resolutions meet.
func (s *Series) archived(field int, t int64) (value int64, ok bool) {
	next := sort.Search(len(s.history), func(i int) bool { return s.history[i].time > t })
	if next == 0 || t < s.clock.ago(0)-historySpan {
		return 0, false
	}
	previous := s.history[next-1]
	value = previous.value(field)
	end, target := s.start(), s.at(s.start())[field]
	if next < len(s.history) && s.history[next].time < end {
		end, target = s.history[next].time, s.history[next].value(field)
	}
	if start := max(previous.time, end-historyStep); field >= LengthFields && t > start {
		value += (target - value) * (t - start) / (end - start)
	}
	return value, true
}
