package journal

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestTallyBoundsTheLiveBytes(t *testing.T) {
	seeded.Each(t, 100, 2000, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		width, properties := []int{1, 2, 30}[rng.IntN(3)], []int{1, 50, 5000}[rng.IntN(3)]
		records := make([]struct{ targets, body, payload int }, 1+rng.IntN(40))
		var tally, batch Tally
		for i := range records {
			r := &records[i]
			r.targets, r.body = 1+rng.IntN(width), alignment*rng.IntN(1<<rng.IntN(14))
			r.payload = r.body + rng.IntN(properties)
			[]*Tally{&tally, &batch}[rng.IntN(2)].Add(r.targets, int64(r.body+128), MessageSize(r.targets, r.payload))
		}
		tally.merge(&batch)
		for targets := tally.targets; targets > 0; {
			var weight, want int64
			for _, r := range records {
				if r.targets > 0 {
					weight += int64(r.targets * (r.body + 128))
					want += MessageSize(r.targets, r.payload)
				}
			}
			got, uncertain := tally.remaining(targets, weight)
			exact := targets == tally.targets || width == 1 && properties == 1
			if want > got || want < got-uncertain || exact && uncertain != 0 {
				t.Fatalf("%d live bytes are reported as %d, of which %d are uncertain", want, got, uncertain)
			}
			r := &records[rng.IntN(len(records))]
			freed := rng.IntN(r.targets + 1)
			r.targets -= freed
			targets -= int64(freed)
		}
	})
}

func TestMeasurementCountsTheTargetsThatItMissed(t *testing.T) {
	j, _ := mustOpen(t, Options{FS: vfs.NewMem(), Dir: "j", SegmentBytes: 64 << 10, manual: true})
	defer mustClose(t, j)
	j.Lock()
	j.Publish(make([]Target, 50), 1000, nil, make([]byte, 1000))
	j.Publish(make([]Target, 1), 2000, nil, make([]byte, 2000))
	j.Free(j.Publish(make([]Target, 1), 30_000, nil, make([]byte, 30_000)), 1, 30_000)
	j.Unlock()
	want := MessageSize(50, 1000) + MessageSize(1, 2000)
	var found Tally
	found.Add(50, 1000, MessageSize(50, 1000))
	if before, after := j.Measured(1, found); before.Known() || after.Known() || after.Live != want {
		t.Errorf("an incomplete measurement of %d bytes changed %+v to %+v", want, before, after)
	}
	restored := partialTally(j.cur.savedTally())
	if _, uncertain := restored.remaining(51, 52_000); uncertain == 0 {
		t.Error("a checkpoint makes an incomplete measurement exact")
	}
	found.Add(1, 2000, MessageSize(1, 2000))
	if _, after := j.Measured(1, found); after.Uncertain != 0 || after.Live != want {
		t.Errorf("a complete measurement of %d bytes gave %+v", want, after)
	}
	restored = partialTally(j.cur.savedTally())
	if got, uncertain := restored.remaining(51, 52_000); got != want || uncertain != 0 {
		t.Errorf("a checkpoint turns %d bytes into %d, of which %d are uncertain", want, got, uncertain)
	}
}

func TestTrimKeepsRecordsAndDamage(t *testing.T) {
	disk := vfs.NewMem()
	o := Options{FS: disk, Dir: "j", SegmentBytes: 64 << 10, manual: true}
	j, _ := mustOpen(t, o)
	var want []entry
	for seq := range uint64(4) {
		want = append(want, publish(j, strings.Repeat("x", 32<<10), Target{Queue: 1, Seq: seq + 1}))
		j.step()
		j.keepOnce()
	}
	used, second := disk.Used(), j.Usage(nil)[1]
	must.Succeed(t, j.Trim(2))
	must.Succeed(t, j.Trim(4)) // not sealed
	if freed := used - disk.Used(); freed == 0 || freed != second.Disk-second.Records || j.Usage(nil)[1].Disk != second.Records {
		t.Errorf("trimming %+v freed %d bytes", second, freed)
	}
	must.Succeed(t, j.Read(want[1].pos, func([]byte) error { return nil }))
	mustClose(t, j)
	j, replay := mustOpen(t, o)
	replay.expect(t, want)
	mustClose(t, j)

	f := must.Get(disk.OpenWrite("j/" + segmentName(3)))(t)
	must.Get(f.WriteAt(make([]byte, 100), headerBytes+second.Records-100))(t)
	must.Succeed(t, f.Close())
	j, _ = mustOpen(t, o)
	defer mustClose(t, j)
	used = disk.Used()
	if err := j.Trim(3); err == nil || disk.Used() != used {
		t.Errorf("trimming a damaged segment removed %d bytes: %v", used-disk.Used(), err)
	}
}
