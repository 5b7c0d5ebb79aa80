package stream

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/vfs"
)

const (
	tenMinutes = hour / 6
	longAgo    = today - 48*hour
)

// transactAt commits the first batch of a producer's transaction. Its timestamp has expired.
func (r *rig) transactAt(t *testing.T, producer, now int64) {
	unsealed := kafkatest.Unsealed(0, kafkatest.Values("v")...)
	unsealed.Attributes, unsealed.ProducerID, unsealed.ProducerEpoch, unsealed.FirstSequence = 1<<4, producer, 0, 0
	unsealed.FirstTimestamp = longAgo
	b, _ := kafka.Check(kafkatest.Encode(unsealed))
	r.AppendKafka(&b, now)
	must(t, r.Commit())
}

func (r *rig) endAt(t *testing.T, producer, now int64) {
	r.AppendMarker(Marker{Producer: producer, Commit: true}, now)
	must(t, r.Commit())
}

func (r *rig) roll(t *testing.T) {
	r.mu.Lock()
	r.startSegment(0)
	r.mu.Unlock()
	must(t, r.Commit())
}

// play appends a history from today on, and sweeps before each step of the clock.
//
//	a, b  a batch of a transaction     A, B  its marker     p  a batch without a transaction
//	|     a new segment                .     ten minutes
func (r *rig) play(t *testing.T, history string, restart func(*rig) *rig) *rig {
	now := int64(today)
	for _, step := range history {
		switch step {
		case 'a', 'b':
			r.transactAt(t, int64(step-'a'), now)
		case 'A', 'B':
			r.endAt(t, int64(step-'A'), now)
		case 'p':
			r.produceAt(t, longAgo, now)
		case '|':
			r.roll(t)
		case '.':
			r = restart(r)
			r.sweepUntilIdle(t, now)
			now += tenMinutes
		}
	}
	return restart(r)
}

func TestRetentionCountsFromTheMarker(t *testing.T) {
	retention, maxAge := Config{MaxBytes: -1, Retention: hour}, Config{MaxBytes: -1, MaxAge: hour}
	for _, c := range []struct {
		history       string
		config        Config
		minutes       int64  // from today until the expiry
		before, after uint64 // the first offset
	}{
		{"aA", retention, 60, 0, 2},
		{"aA|p", retention, 60, 0, 3},
		{"aA.p", retention, 60, 0, 3},
		{"aA.bB", retention, 70, 0, 4},
		{"p|aA", retention, 60, 1, 3},
		{"p|aA", retention, 5, 0, 1},
		{"a|.p|.A", retention, 80, 0, 3},
		{"a|b|.A|.B", retention, 70, 0, 1},
		{"a|b.A.B", retention, 70, 0, 1},
		{"ab|.B|.A", retention, 80, 0, 4},
		{"a|.........A", retention, 150, 0, 2},
		{"a|p|.........A|p", maxAge, 150, 0, 3},
		{"p|a|..A|p", maxAge, 60, 0, 1},
	} {
		for _, source := range []string{"memory", "journal", "files"} {
			t.Run(fmt.Sprint(c.history, " from ", source), func(t *testing.T) {
				disk := vfs.NewMem()
				restart := func(l *rig) *rig {
					switch source {
					case "journal":
						return open(t, disk, c.config, l.records...)
					case "files":
						l.set.FlushAll()
						return open(t, disk, c.config)
					}
					return l
				}
				l := open(t, disk, c.config).play(t, c.history, restart)
				expiry := today + c.minutes*hour/60
				if first := l.sweepUntilIdle(t, expiry); first != c.before {
					t.Fatalf("at the limit, the stream starts at %d, want %d", first, c.before)
				}
				if first := restart(l).sweepUntilIdle(t, expiry+1); first != c.after {
					t.Errorf("beyond the limit, the stream starts at %d, want %d", first, c.after)
				}
			})
		}
	}
}

// storedHistory returns a stream with a retention of one hour after a restart.
func storedHistory(t *testing.T, fs vfs.FS, history string) *rig {
	l := open(t, fs, unlimited).play(t, history, func(l *rig) *rig { return l })
	l.set.FlushAll()
	return open(t, fs, Config{MaxBytes: -1, Retention: hour})
}

func TestMarkerDoesNotAffectSearchesByTime(t *testing.T) {
	l := storedHistory(t, vfs.NewMem(), "aA")
	l.produceAt(t, longAgo+5, today)
	offset, err := l.BisectRecordTime(longAgo+1, nil)
	must(t, err)
	highest, err := l.HighestRecordTime(nil)
	must(t, err)
	if offset != 2 || highest != longAgo+5 {
		t.Errorf("the search starts at %d, and the highest timestamp is %d", offset, highest)
	}
}

func TestUnreadableMarkerKeepsItsTransaction(t *testing.T) {
	var failing atomic.Bool
	l := storedHistory(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && failing.Load() {
			return syscall.EIO
		}
		return nil
	}}, "a|..A|")
	failing.Store(true)
	const expiry = today + 2*tenMinutes + hour
	if kept, gone := l.sweepUntilIdle(t, expiry), l.sweepUntilIdle(t, expiry+1); kept != 0 || gone != 2 {
		t.Errorf("the stream starts at %d, and then at %d", kept, gone)
	}
}

func TestDamagedMarkerKeepsItsTransaction(t *testing.T) {
	for _, history := range []string{"a|..A|p", "a|..Ap|p"} {
		disk := vfs.NewMem()
		l := storedHistory(t, disk, history)
		file := scanner{log: l.Log, segment: l.segments[1]}
		_, state, err := file.findHeader(0)
		file.release()
		must(t, err)
		f, err := disk.OpenWrite(file.path())
		must(t, err)
		_, err = f.WriteAt([]byte("damage"), state.size()+headerSize)
		must(t, err)
		must(t, f.Close())
		const expiry = today + 2*tenMinutes + hour
		if kept, gone := l.sweepUntilIdle(t, expiry), l.sweepUntilIdle(t, expiry+1); kept != 0 || gone != l.Stats().Next {
			t.Errorf("%s: the stream starts at %d, and then at %d", history, kept, gone)
		}
	}
}

func TestMarkerOfAWrongClockExpires(t *testing.T) {
	l := open(t, vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: -1, Retention: hour})
	l.transactAt(t, 1, today)
	l.endAt(t, 1, today+year)
	l.produceAt(t, today, today)
	if kept, gone := l.sweepUntilIdle(t, today+hour), l.sweepUntilIdle(t, today+hour+1); kept != 0 || gone != 3 {
		t.Errorf("the stream starts at %d, and then at %d", kept, gone)
	}
}

func TestMarkerSearchContinuesInLaterSweeps(t *testing.T) {
	fs, ops := countOps(vfs.NewMem())
	l := storedHistory(t, fs, "a|"+strings.Repeat("p|", markerBytesPerSweep/readAhead+20)+".A")
	l.setClock(today + 2*tenMinutes)
	var reads [4]int64
	for i := range reads {
		l.set.Sweep()
		must(t, l.Commit())
		reads[i] = ops[vfs.OpRead].Swap(0)
	}
	if reads[1] == 0 || reads[1] > 30 || reads[2]+reads[3] > 0 {
		t.Errorf("the reads of each sweep are %v", reads)
	}
	if first := l.Stats().First; first != 0 || l.ageDeadline() != today+tenMinutes+hour {
		t.Errorf("the stream starts at %d, and expires %d ms after today", first, l.ageDeadline()-today)
	}
}
