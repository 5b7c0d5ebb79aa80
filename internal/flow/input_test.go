package flow

import "testing"

func TestInputCapRefusesTheLargestHolder(t *testing.T) {
	const limit = 1 << 20
	b, c := open(3)
	b.SetInputCap(limit)
	leak, small, medium := c[0], c[1], c[2]
	if leak.Hold(3*limit, 3) != nil || small.Hold(smallAmount, 3) != nil || leak.evicted {
		t.Fatal("the only holder and a small amount are exempt")
	}
	if small.Hold(1, 3) != nil || !leak.evicted {
		t.Fatal("the largest holder was not evicted for the next one")
	}
	if medium.Hold(limit/2, 3) != nil || small.Hold(1, 3) != nil || medium.evicted {
		t.Fatal("the bytes of the evicted holder counted against the others")
	}
	if leak.Hold(1, 3) == nil {
		t.Fatal("the evicted holder grew")
	}
	leak.Close()
	if medium.Hold(limit/2, 3) == nil || small.evicted {
		t.Fatal("the largest holder was not refused itself")
	}
	var guest int64
	if b.HoldUnannounced(&guest, limit/2) == nil || medium.evicted {
		t.Fatal("a client without a login displaced another")
	}
	small.Close()
	medium.Close()
	if b.unannounced.Used() != 0 {
		t.Fatalf("%d bytes are left", b.unannounced.Used())
	}
}

func TestHoldingDoesNotAllocate(t *testing.T) {
	b, c := open(2)
	b.SetInputCap(1 << 20)
	c[1].Hold(1, 2)
	if n := testing.AllocsPerRun(100, func() {
		c[0].Hold(2*smallAmount, 2)
		c[0].Hold(-2*smallAmount, 2)
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func TestSmallHolderExceedsASharedLimitByAMargin(t *testing.T) {
	for _, c := range []struct {
		total, own int64
		fits       bool
	}{{800, 800, true}, {801, 101, false}, {1000, 100, true}, {1001, 1, false}} {
		if FitsShared(c.total, c.own, 800) != c.fits {
			t.Errorf("%+v", c)
		}
	}
}
