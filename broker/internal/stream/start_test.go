package stream

import (
	"errors"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/vfs"
)

// sweepUntilIdle runs as many sweeps at one time as an expiry takes, and returns the start offset.
func (r *rig) sweepUntilIdle(t *testing.T, now int64) uint64 {
	r.setClock(now)
	for range 2 + len(r.segments) {
		r.set.Sweep()
		must(t, r.Commit())
	}
	return r.Stats().First
}

// produceAt commits one Kafka record with a timestamp.
func (r *rig) produceAt(t *testing.T, timestamp, now int64) {
	unsealed := kafkatest.Unsealed(0, kafkatest.Values("v")...)
	unsealed.FirstTimestamp = timestamp
	b, _ := kafka.Check(kafkatest.Encode(unsealed))
	r.AppendKafka(&b, now)
	must(t, r.Commit())
}

func TestTrimHidesMessagesAndRemovesSegments(t *testing.T) {
	disk := vfs.NewMem()
	l := open(t, disk, unlimited)
	publish(l, 0, 5, 0)
	must(t, l.Commit())
	behind, exact := fromFirst(l), l.NewReader(Start{FromExact, 1}, func() {})
	defer behind.Close()
	defer exact.Close()
	if l.Trim(3) != 3 || l.Trim(2) != 3 || l.Stats().First != 0 {
		t.Fatalf("before the commit: %+v", l.Stats())
	}
	must(t, l.Commit())
	_, err := exact.Next()
	if c, _ := behind.Next(); !errors.Is(err, ErrExpired) || c == nil || behind.From != 3 {
		t.Errorf("the exact reader got %v, and the other starts at %d", err, behind.From)
	}
	l = open(t, disk, unlimited, l.records...)
	if s := l.Stats(); s.First != 3 || s.Messages != 2 {
		t.Errorf("after a restart: %+v", s)
	}
	l.set.FlushAll()
	old, _ := disk.List("streams")
	if start := l.Trim(100); start != 5 || l.sweepUntilIdle(t, today) != 5 {
		t.Errorf("beyond the end: %d, %+v", start, l.Stats())
	}
	if files, _ := disk.List("streams"); len(old) != 1 || slices.Contains(files, old[0]) {
		t.Errorf("the files were %v and are %v", old, files)
	}
	l.set.FlushAll()
	if s := open(t, disk, unlimited).Stats(); s.First != 5 || s.Next != 5 {
		t.Errorf("without the journal: %+v", s)
	}
}

func TestRetention(t *testing.T) {
	type record struct{ timestamp, stored int64 }
	for name, c := range map[string]struct {
		records []record // each in its own segment
		now     int64
		first   uint64
	}{
		"newest segment, at the limit":       {[]record{{today, today}}, today + hour, 0},
		"newest segment, beyond the limit":   {[]record{{today, today}}, today + hour + 1, 1},
		"only the older segment":             {[]record{{today, today}, {today + 5, today + 5}}, today + hour + 1, 1},
		"old timestamps, within the grace":   {[]record{{1, today}, {2, today}}, today + recordGrace, 0},
		"old timestamps, then a new one":     {[]record{{1, today}, {2, today}, {today, today}}, today + recordGrace + 1, 2},
		"a new timestamp, then an old one":   {[]record{{today, today}, {1, today}}, today + recordGrace + 1, 0},
		"no timestamp":                       {[]record{{-1, today}, {-1, today}}, today + hour, 0},
		"future timestamp, at the limit":     {[]record{{today, today}, {today + 9, today}, {today, today}}, today + hour + 9, 1},
		"future timestamp, beyond the limit": {[]record{{today + 9, today}, {today, today}}, today + hour + 10, 2},
		"timestamp beyond the lead":          {[]record{{today + year, today}}, today + 2*hour + 1, 1},
	} {
		for _, restart := range []bool{false, true} {
			disk, config := vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: -1, Retention: hour, RecordLead: hour}
			l := open(t, disk, config)
			for _, r := range c.records {
				l.produceAt(t, r.timestamp, r.stored)
			}
			if restart {
				l = open(t, disk, config, l.records...)
			}
			l.sweepUntilIdle(t, today)
			if first := l.sweepUntilIdle(t, c.now); first != c.first || l.segments[0].first != first {
				t.Errorf("%s (restart: %t): the start is %d and the first segment at %d, want %d", name, restart, first, l.segments[0].first, c.first)
			}
			if len(l.set.unswept.all()) > 0 {
				l.set.Sweep()
			}
			if len(l.set.unswept.all()) > 0 || l.sweepAt != never && l.sweepAt < c.now {
				t.Errorf("%s (restart: %t): the idle stream is swept again", name, restart)
			}
		}
	}
}

// A migration stores records with old timestamps, and an operator sets the retention right after it.
func TestPreviewCountsRecordsWithinTheGrace(t *testing.T) {
	config := Config{SegmentBytes: 1, MaxBytes: -1, RecordLead: hour}
	l := open(t, vfs.NewMem(), config)
	for _, timestamp := range []int64{1, 2, today} {
		l.produceAt(t, timestamp, today)
	}
	l.sweepUntilIdle(t, today)
	config.Retention = hour
	if n := l.WouldExpire(config); n != 2 {
		t.Errorf("the preview counts %d records, want 2", n)
	}
}

func TestSegmentAgeCountsFromTheFirstMessage(t *testing.T) {
	l := open(t, vfs.NewMem(), Config{MaxBytes: -1, SegmentAge: hour})
	for _, step := range []struct {
		now      int64
		publish  bool
		segments int
	}{{today, true, 1}, {today + hour - 1, true, 1}, {today + hour, false, 2}, {today + year, false, 2}, {today + year, true, 2}} {
		if step.publish {
			l.publishAt(t, step.now)
		}
		l.sweepUntilIdle(t, step.now)
		if n := l.Stats().Segments; n != step.segments {
			t.Errorf("%+v: %d segments", step, n)
		}
	}
}

func TestRestartsDoNotPostponeTheSegmentAge(t *testing.T) {
	disk, config := vfs.NewMem(), Config{MaxBytes: -1, SegmentAge: 6 * hour, Retention: 4 * hour}
	l := open(t, disk, config)
	for i := range int64(12) {
		l.publishAt(t, today+i*hour)
		if i%4 == 3 {
			l.set.FlushAll()
			l = open(t, disk, config)
		}
		if first := l.sweepUntilIdle(t, today+i*hour); (first == 7) != (i == 11) {
			t.Errorf("after %d hours, the stream starts at %d", i, first)
		}
	}
}
