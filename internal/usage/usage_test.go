package usage

import (
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

func TestDiskAddsUp(t *testing.T) {
	random := seeded.Rand(t)
	for range 2000 {
		f := Files{Journal: random.Int64N(1e9), Live: random.Int64N(1e9), Reclaimable: random.Int64N(1e8), TrashedMessages: random.Int64N(1e8), TrashedStreams: 7}
		r := Report{VHosts: make([]VHost, 3)}
		want := f.Journal + f.TrashedStreams
		for i := range 9 {
			o := Object{Kind: Queue, Shared: random.IntN(2) == 0, Size: Size{Stored: Bytes{1 + random.Int64N(2e8)}}}
			o.Disk = random.Int64N(o.Stored.Total())
			if i%4 == 0 {
				o.Kind = Stream
				want += o.Disk
			}
			r.VHosts[i%3].Objects = append(r.VHosts[i%3].Objects, o)
		}
		r.AttributeDisk(f)
		if d := r.Disk; d.Total() != want || min(d.VHosts, d.Trash, d.Reclaimable, d.Journal) < 0 {
			t.Fatalf("%+v gives %+v", f, d)
		}
	}
}

func TestFanoutIsOnDiskOnce(t *testing.T) {
	object := func(size int64, shared bool) Object {
		return Object{Kind: Queue, Shared: shared, Size: Size{Stored: Bytes{size}, Disk: size}}
	}
	r := Report{VHosts: []VHost{{Objects: []Object{object(100, true), object(100, true)}}, {Objects: []Object{object(150, false)}}}}
	r.AttributeDisk(Files{Journal: 300, Live: 250})
	fanout, single := r.VHosts[0], r.VHosts[1]
	if fanout.Disk != 100 || fanout.Objects[0].Freeable != 0 || single.Disk != 150 || single.Objects[0].Freeable != 150 {
		t.Errorf("%+v", r)
	}
}
