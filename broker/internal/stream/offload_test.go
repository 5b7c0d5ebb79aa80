package stream

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/bucket/ranged"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// tieredDisk is a disk with a bucket. newRig recognizes it.
type tieredDisk struct {
	*vfs.Mem
	cache int64

	mu      sync.Mutex
	objects map[string][]byte
	fault   func(content []byte) ([]byte, error) // may be nil
	hung    bool
	resumed chan struct{} // closing it ends the hang; may be nil
}

func (d *tieredDisk) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	d.mu.Lock()
	content, hung := d.objects[key], d.hung
	err := ranged.ErrNotFound
	if content != nil {
		content, err = content[offset:][:length], nil
	}
	if d.fault != nil && err == nil {
		content, err = d.fault(bytes.Clone(content))
	}
	d.mu.Unlock()
	if hung {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-d.resumed:
		}
	}
	if err != nil {
		return err
	}
	// The first attempt ends early.
	if read(bytes.NewReader(content[:length/2])) == nil {
		return errors.New("a short response was accepted")
	}
	return read(bytes.NewReader(content))
}

func (d *tieredDisk) set(key string, content []byte) (old []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old, d.objects[key] = d.objects[key], content
	return old
}

func offloadingOf(t testing.TB, fs vfs.FS) Offloading {
	d, ok := fs.(*tieredDisk)
	if !ok {
		return Offloading{}
	}
	index, err := offload.OpenIndex(d, "", false)
	must(t, err)
	tier := offload.NewTier(index, offload.Options{Store: d, CacheBytes: func() int64 { return d.cache }})
	tier.SetVerified(nil)
	t.Cleanup(tier.Close)
	return Offloading{Tier: tier, MayOffload: func() error { return nil }, RecordOffloaded: index.Add}
}

// playTiered runs a test on a fake clock, where a lost wake-up is a deadlock.
func playTiered(t *testing.T, segmentBytes int64, test func(*testing.T, *rig, *tieredDisk)) {
	synctest.Test(t, func(t *testing.T) {
		d := &tieredDisk{Mem: vfs.NewMem(), cache: 1 << 20, objects: map[string][]byte{}}
		test(t, open(t, d, Config{SegmentBytes: segmentBytes, MaxBytes: -1, Local: &LocalRetention{Age: -1}}), d)
	})
}

// offloadDue gives each segment two objects, and returns the number of offloaded segments.
func (r *rig) offloadDue(t *testing.T, shortage int64) int {
	d := r.set.o.FS.(*tieredDisk)
	r.set.FlushAll()
	must(t, r.Commit())
	r.set.Sweep()
	due, err := r.set.Due(shortage)
	must(t, err)
	var files []offload.File
	for _, name := range due.Names {
		content, err := vfs.ReadFile(d, "streams/"+name, 1<<30)
		must(t, err)
		f := offload.File{Name: name}
		for half := range slices.Chunk(content, len(content)/2+1) {
			key := fmt.Sprint(len(d.objects))
			d.set(key, half)
			f.Extents = append(f.Extents, offload.Extent{Object: key, Length: int64(len(half))})
		}
		files = append(files, f)
	}
	must(t, r.set.Offload(files))
	stats := r.Stats()
	names, _ := d.List("streams")
	if local := strings.Count(fmt.Sprint(names), ".seg"); local != stats.Segments-stats.OffloadedSegments {
		t.Fatalf("%d local files with %+v", local, stats)
	}
	return stats.OffloadedSegments
}

func (r *rig) publishEach(t *testing.T, count uint64, padding int) {
	for id := range count {
		publish(r, id, id+1, padding)
		must(t, r.Commit())
	}
}

// coldReader returns a function that reads for up to a minute after the last wake-up without progress. It
// returns the IDs of the chunks' first messages.
func coldReader(t *testing.T, l *rig, start Start) func() ([]uint64, error) {
	signal := make(chan struct{}, 1000)
	r := l.NewReader(start, func() { signal <- struct{}{} })
	t.Cleanup(r.Close)
	waiting := false
	return func() (ids []uint64, _ error) {
		for timeout := time.After(time.Minute); ; {
			if waiting {
				select {
				case <-signal:
				case <-timeout:
					return ids, ErrCold
				}
			}
			c, err := r.Next()
			waiting = err == ErrCold
			if c != nil {
				ids = append(ids, binary.BigEndian.Uint64(c.Data[4:]))
				timeout = time.After(time.Minute)
			} else if !waiting {
				return ids, err
			}
		}
	}
}

func wantRead(t *testing.T, read func() ([]uint64, error), from, to uint64, wantErr error) {
	t.Helper()
	var want []uint64
	for id := from; id < to; id++ {
		want = append(want, id)
	}
	if ids, err := read(); !slices.Equal(ids, want) || err != wantErr {
		t.Fatalf("read %v and %v, want %d to %d and %v", ids, err, from, to, wantErr)
	}
}

func TestLocalRetention(t *testing.T) {
	for name, c := range map[string]struct {
		local     *LocalRetention
		shortage  int64
		offloaded int
	}{
		"off":                 {nil, 1 << 30, 0},
		"no limit":            {&LocalRetention{-1, -1}, 0, 0},
		"nothing stays":       {&LocalRetention{0, -1}, 0, 9},
		"size":                {&LocalRetention{25_000, -1}, 0, 7},
		"age":                 {&LocalRetention{-1, 7}, 0, 4},
		"near the disk alarm": {&LocalRetention{-1, 9}, 45_000, 5},
	} {
		playTiered(t, 1, func(t *testing.T, l *rig, _ *tieredDisk) {
			l.Configure(Config{SegmentBytes: 1, MaxBytes: -1, Local: c.local})
			l.publishEach(t, 10, 10_000)
			l.setClock(10)
			if got := l.offloadDue(t, c.shortage); got != c.offloaded || l.Stats().FirstLocal != uint64(got) {
				t.Errorf("%s: %+v", name, l.Stats())
			}
			wantRead(t, coldReader(t, l, Start{Origin: FromFirst}), 0, 10, nil)
		})
	}
}

func TestDiskAlarmClosesOpenSegments(t *testing.T) {
	playTiered(t, DefaultSegmentBytes, func(t *testing.T, l *rig, _ *tieredDisk) {
		l.publishEach(t, 2, 1<<20)
		for i, shortage := range []int64{offload.DiskMargin - 1, offload.DiskMargin, offload.DiskMargin} {
			l.offloadDue(t, shortage)
			must(t, l.Commit())
			if got := l.offloadDue(t, 0); got != min(i, 1) {
				t.Errorf("%d segments are offloaded after round %d", got, i)
			}
		}
	})
}

// Some messages exceed the cache, and downloads fail or are corrupt.
func TestColdReadsFromAnyStart(t *testing.T) {
	seeded.Each(t, 2, 10, func(t *testing.T, seed uint64) {
		playTiered(t, 4<<20, func(t *testing.T, l *rig, d *tieredDisk) {
			const count = 150
			rng, faults := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
			d.cache <<= 3 * (seed % 2)
			for id := range uint64(count) {
				size := rng.IntN(100_000)
				if rng.IntN(50) == 0 {
					size += 2 << 20
				}
				publish(l, id, id+1, size)
				must(t, l.Commit())
			}
			l.set.FlushAll()
			overtaken := fromFirst(l)
			overtaken.WaitForBucket(nil)
			overtaken.Next()
			l.offloadDue(t, 0)
			if ids, damaged := readAll(t, overtaken); len(ids) != count-1 || damaged > 0 {
				t.Fatalf("a reader of the local file got %d more messages", len(ids))
			}
			synctest.Wait()
			d.fault = func(content []byte) ([]byte, error) {
				switch faults.IntN(12) {
				case 0:
					return nil, errors.New("503")
				case 1:
					content[faults.IntN(len(content))]++
				}
				return content, nil
			}
			l = open(t, d, l.config, l.records...)
			for _, origin := range []Origin{FromOffset, FromExact, FromTime} {
				from := rng.Uint64N(count / 2)
				wantRead(t, coldReader(t, l, Start{origin, from}), from, count, nil)
			}
			if losses := l.set.o.Tier.Losses(1); len(losses) > 0 {
				t.Errorf("wrong downloads count as %+v", losses)
			}
		})
	})
}

func TestReadersSkipOnlyAcknowledgedLosses(t *testing.T) {
	for _, cause := range []offload.Cause{offload.Missing, offload.Damaged} {
		playTiered(t, 1, func(t *testing.T, l *rig, d *tieredDisk) {
			l.publishEach(t, 5, 1000)
			l.offloadDue(t, 0)
			lose := func(key string) (intact []byte) {
				intact = d.set(key, nil)
				if cause == offload.Damaged {
					d.set(key, bytes.Repeat([]byte{1}, len(intact)))
				}
				return intact
			}
			intact := lose("3")
			lose("7")
			read := coldReader(t, l, Start{Origin: FromFirst})
			wantRead(t, read, 0, 1, ErrCold)
			d.set("3", intact)
			wantRead(t, read, 1, 3, ErrCold)
			for _, loss := range l.set.o.Tier.Losses(10) {
				if loss.File != l.segments[3].name(l.ID) || loss.Cause != cause {
					t.Errorf("unexpected %+v", loss)
				}
			}
			_, err := l.set.o.Tier.Acknowledge()
			must(t, err)
			restarted := coldReader(t, open(t, d, l.config, l.records...), Start{FromOffset, 3})
			for _, read := range []func() ([]uint64, error){read, restarted} {
				if _, err := read(); !errors.As(err, new(*Damage)) {
					t.Fatalf("%s and acknowledged: %v", cause, err)
				}
				wantRead(t, read, 4, 5, nil)
			}
			d.set("7", nil)
			_, err = coldReader(t, open(t, d, l.config, l.records...), Start{FromOffset, 3})()
			if (err == ErrCold) != (cause == offload.Damaged) {
				t.Errorf("%s, acknowledged and then removed: %v", cause, err)
			}
		})
	}
}

func TestRemovalPassesAWaitingReader(t *testing.T) {
	for name, c := range map[string]struct {
		remove func(*rig)
		end    uint64
		err    error
	}{
		"trim":      {func(l *rig) { l.Trim(4) }, 5, ErrExpired},
		"retention": {func(l *rig) { l.Configure(Config{MaxBytes: 1}) }, 5, ErrExpired},
		"deletion":  {func(l *rig) { l.Delete(0) }, 4, ErrDeleted},
	} {
		playTiered(t, 1, func(t *testing.T, l *rig, d *tieredDisk) {
			l.publishEach(t, 5, 1000)
			l.offloadDue(t, 0)
			d.hung = true
			var readers []func() ([]uint64, error)
			for i := range 2 * maxReaders {
				readers = append(readers, coldReader(t, l, Start{Origin: FromFirst}))
				wantRead(t, readers[i], 0, 0, ErrCold)
			}
			exact := coldReader(t, l, Start{FromExact, 1})
			wantRead(t, exact, 0, 0, ErrCold)
			wantRead(t, coldReader(t, l, Start{FromOffset, 4}), 4, 5, nil)
			if _, err := l.BisectRecordTime(2, nil); !errors.Is(err, ErrUnavailable) {
				t.Errorf("a search returned %v", err)
			}
			c.remove(l)
			l.sweepUntilIdle(t, 0)
			wantRead(t, readers[0], 4, c.end, nil)
			wantRead(t, exact, 0, 0, c.err)
			stored, _ := offloadingOf(t, d).Tier.Index.Totals()
			if stored != 0 || l.Stats().OffloadedBytes != 0 {
				t.Errorf("%s leaves %d segments in the index, and %+v", name, stored, l.Stats())
			}
		})
	}
}

func TestSuspensionEndsWaitingReaders(t *testing.T) {
	playTiered(t, 1, func(t *testing.T, l *rig, d *tieredDisk) {
		l.publishEach(t, 5, 1000)
		l.offloadDue(t, 0)
		d.hung = true
		d.resumed = make(chan struct{})
		cold := coldReader(t, l, Start{FromExact, 1})
		wantRead(t, cold, 0, 0, ErrCold)
		searched := make(chan error)
		search := func() {
			_, err := l.BisectRecordTime(2, nil)
			searched <- err
		}
		go search()
		synctest.Wait()

		l.Configure(Config{MaxBytes: -1, Suspended: true})
		wantRead(t, cold, 0, 0, ErrDeleted)
		go search() // a request can reach one of its partitions after the deletion
		for range 2 {
			if err := <-searched; err != ErrDeleted {
				t.Errorf("a search returned %v", err)
			}
		}

		close(d.resumed)
		browser := l.NewReader(Start{Origin: FromFirst}, func() {})
		defer browser.Close()
		browser.InTrash = true
		browser.WaitForBucket(nil)
		if c, err := browser.Next(); c == nil {
			t.Errorf("a reader of the trash has no chunk: %v", err)
		}
		l.Configure(Config{MaxBytes: -1})
		wantRead(t, coldReader(t, l, Start{FromExact, 0}), 0, 5, nil)
	})
}

func TestOffloadedTransactionsAreRecoveredWithoutARequest(t *testing.T) {
	playTiered(t, 1, func(t *testing.T, l *rig, d *tieredDisk) {
		for _, step := range []func(){
			func() { l.AppendKafka(transactionalBatch(1, 0), 0) },
			func() { l.AppendKafka(transactionalBatch(2, 0), 0) },
			func() { l.AppendMarker(Marker{Producer: 1}, 0) },
			func() { l.AppendKafka(transactionalBatch(3, 0), 0) },
			func() { l.AppendMarker(Marker{Producer: 2, Commit: true}, 0) },
		} {
			step()
			must(t, l.Commit())
		}
		l.offloadDue(t, 0)
		for name, records := range map[string][][]byte{"the": l.records, "an older": l.records[:2], "no": nil} {
			r := open(t, &tieredDisk{Mem: d.Synced(), cache: d.cache, objects: d.objects}, l.config, records...)
			got := fmt.Sprint(r.set.o.Tier.Status().Requests, r.Stats().OffloadedSegments, r.found.Damaged, outcomes(t, r))
			r.AppendMarker(Marker{Producer: 3}, 0)
			must(t, r.Commit())
			got += fmt.Sprint(outcomes(t, r))
			if got != "0 4 [] [0:false 1:true][0:false 1:true 3:false]" {
				t.Errorf("with %s journal: %s", name, got)
			}
		}
	})
}

func TestRecordTimesOfOffloadedSegments(t *testing.T) {
	playTiered(t, 1, func(t *testing.T, l *rig, d *tieredDisk) {
		for n := range int64(40) {
			l.produceAt(t, today-(40-n)*hour, 1)
		}
		l = open(t, d, l.config, l.records...)
		l.offloadDue(t, 0)
		l = open(t, d, l.config, l.records...)
		offset, err := l.BisectRecordTime(today-33*hour, nil)
		if requests := l.set.o.Tier.Status().Requests; offset != 7 || err != nil || requests > 2 {
			t.Errorf("found the offset %d with %d requests: %v", offset, requests, err)
		}
		synctest.Wait()
		d.hung = true
		l.Configure(Config{MaxBytes: -1, Retention: 10 * hour, RecordLead: today})
		if first := l.sweepUntilIdle(t, today); first != 30 {
			t.Errorf("retention has reached the offset %d", first)
		}
	})
}

func TestSearchesInASteadyStreamTakeFewRequests(t *testing.T) {
	playTiered(t, 8<<20, func(t *testing.T, l *rig, d *tieredDisk) {
		d.cache = offload.DefaultCacheBytes
		unsealed := kafkatest.Unsealed(0, kafkatest.Values(strings.Repeat("v", 100_000))...)
		for n := range int64(260) {
			unsealed.FirstTimestamp = today + n*1000
			b, _ := kafka.Check(kafkatest.Encode(unsealed))
			l.AppendKafka(&b, 1+n)
			must(t, l.Commit())
		}
		l.offloadDue(t, 0)
		for want := uint64(90); want < 160; want += 17 {
			l = open(t, d, l.config, l.records...)
			got, err := l.BisectRecordTime(today+int64(want)*1000, nil)
			if requests := l.set.o.Tier.Status().Requests; got != want || err != nil || requests > 6 {
				t.Errorf("found the offset %d for %d with %d requests: %v", got, want, requests, err)
			}
		}
	})
}

func TestCompactionExcludesOffloading(t *testing.T) {
	playTiered(t, 1, func(t *testing.T, l *rig, _ *tieredDisk) {
		plain, compacted := l.config, l.config
		compacted.Compaction = new(Compaction)
		l.Configure(compacted)
		l.publishEach(t, 3, 0)
		while := l.offloadDue(t, 0)
		l.Configure(plain)
		l.offloadDue(t, 0)
		l.Configure(compacted)
		l.set.Sweep()
		if while != 0 || l.set.NextCompaction() != nil || l.CompactionStats().Problem != errOffloaded {
			t.Errorf("%d segments were offloaded, and then %+v", while, l.CompactionStats())
		}
	})
}
