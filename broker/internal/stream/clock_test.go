package stream

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/vfs"
)

const (
	hour  = 3_600_000
	year  = 365 * 24 * hour
	today = 50 * year
)

func (r *rig) setClock(now int64) { r.set.o.Now = func() int64 { return now } }

// publishAt commits a chunk of one message for each time.
func (r *rig) publishAt(t *testing.T, times ...int64) {
	for _, now := range times {
		e := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, 8), r.Stats().Next)
		r.AppendNative("", []chunk.Published{{Entry: e}}, now)
		must(t, r.Commit())
	}
}

func TestAgeLimitAfterClockSteps(t *testing.T) {
	for name, c := range map[string]struct {
		times []int64
		now   int64
		first uint64
	}{
		"ahead, within the limit": {[]int64{today + year, today, today + 1}, today + hour, 0},
		"ahead, beyond the limit": {[]int64{today + year, today, today + hour, today + hour}, today + hour + 1, 2},
		// Earlier releases dated all messages after the first like this.
		"all ahead, then corrected":   {[]int64{today + year, today + year, today + year, today}, today + hour + 1, 3},
		"behind, then corrected":      {[]int64{today, 1, 2, today + 1}, today + 2, 0},
		"still behind":                {[]int64{today, 1, 2}, 3, 0},
		"a little ahead, then behind": {[]int64{today + hour/2, 1, 2, today}, today, 0},
	} {
		t.Run(name, func(t *testing.T) {
			disk, config := vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: -1, MaxAge: hour}
			l := open(t, disk, config)
			l.publishAt(t, c.times...)
			l = open(t, disk, config, l.records...)
			l.setClock(c.now)
			l.set.Sweep()
			if first := l.Stats().First; first != c.first {
				t.Errorf("the oldest offset is %d, want %d", first, c.first)
			}
		})
	}
}

func TestStartByTimeAfterClockSteps(t *testing.T) {
	ahead := []int64{today, today + year, today + 10, today + 20}
	behind := []int64{today, today + 10, 1, today + 20}
	for name, c := range map[string]struct {
		times []int64
		since int64
		want  []uint64
	}{
		"ahead, before the step":       {ahead, today, []uint64{0, 1, 2, 3}},
		"ahead, before the correction": {ahead, today + 1, []uint64{1, 2, 3}},
		"ahead, after the correction":  {ahead, today + 11, []uint64{3}},
		"ahead, after the end":         {ahead, today + 21, nil},
		"ahead, in the future":         {ahead, today + year, []uint64{1, 2, 3}},
		"behind, before the step":      {behind, today + 1, []uint64{1, 2, 3}},
		"behind, after the correction": {behind, today + 11, []uint64{3}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, segmentBytes := range []int64{0, 1} {
				l := open(t, vfs.NewMem(), Config{SegmentBytes: segmentBytes, MaxBytes: -1})
				l.publishAt(t, c.times...)
				l.setClock(today + 30)
				got, _ := readAll(t, l.NewReader(Start{FromTime, uint64(c.since)}, func() {}))
				if !slices.Equal(got, c.want) {
					t.Errorf("segments of %d bytes: read %v, want %v", segmentBytes, got, c.want)
				}
				offset, err := l.BisectRecordTime(c.since, nil)
				if err != nil || c.want != nil && offset != c.want[0] {
					t.Errorf("segments of %d bytes: bisection gives %d, %v", segmentBytes, offset, err)
				}
			}
		})
	}
}

func TestProducersExpireAfterStepBack(t *testing.T) {
	l := open(t, vfs.NewMem(), unlimited)
	l.expireProducers(today + year)
	l.producers.add(1, 0, producedBatch{records: 1, appended: today})
	l.expireProducers(today + 25*hour)
	if len(l.producers) != 0 {
		t.Error("an idle producer is still known")
	}
}
