package quota

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

type testConn struct {
	Client
	blocked, received, unacked atomic.Bool
}

func (c *testConn) SetBlocked(on bool)       { c.blocked.Store(on) }
func (c *testConn) SetThrottled(bool)        {}
func (c *testConn) Consumes() bool           { return c.received.Load() }
func (c *testConn) Deliveries() (bool, bool) { return c.received.Load(), c.unacked.Load() }

type testVHost struct {
	*Owner
	t      *testing.T
	meters map[string]*Meter
	sizes  map[string]int64
}

func newVHost(t *testing.T, limits map[string]int, sizes map[string]int64) *testVHost {
	v := &testVHost{NewOwner("team", slog.New(slog.DiscardHandler)), t, map[string]*Meter{}, sizes}
	v.configure(limits)
	return v
}

func (v *testVHost) configure(limits map[string]int) {
	v.Configure(limits, func(newMeter func(string) *Meter) {
		for name, size := range v.sizes {
			v.meters[name] = newMeter(name)
			if m := v.meters[name]; m != nil {
				m.SetAdmitted(size)
			}
		}
	})
}

func (v *testVHost) grow(name string, bytes int64) {
	v.sizes[name] += bytes
	if m := v.meters[name]; m != nil {
		m.Set(v.sizes[name])
	}
}

func (v *testVHost) connect(consumes bool) *testConn {
	c := new(testConn)
	c.received.Store(consumes)
	c.unacked.Store(consumes)
	c.Open(c, v.Owner, NewOwner("user", nil), false)
	c.Refresh()
	v.t.Cleanup(c.Close)
	return c
}

const messageSize = 10_000

func (v *testVHost) publish(c *testConn, name string) bool {
	if !c.Admit() {
		return false
	}
	c.Published(1, messageSize)
	c.RoutedTo(v.meters[name], messageSize, 1)
	if !c.AdmitTo(v.meters[name], true) {
		return false
	}
	v.grow(name, messageSize)
	return true
}

func TestSpacesEqualARecount(t *testing.T) {
	seeded.Each(t, 10, 200, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		names := []string{"", "a", "ab", "abc", "b"}
		limits := map[string]int{}
		v := newVHost(t, limits, map[string]int64{"": 0, "a": 0, "ab": 0, "abc": 0, "b": 0})
		for range 200 {
			name := names[r.IntN(len(names))]
			if r.IntN(4) == 0 {
				limits[strings.TrimSuffix(PrefixBytes+name, ":")] = r.IntN(3000) - 500
				v.configure(limits)
			} else {
				v.grow(name, r.Int64N(1000)-v.sizes[name])
			}
			for _, s := range v.Status() {
				_, prefix, _ := strings.Cut(s.Name, ":")
				var sum int64
				for name, size := range v.sizes {
					if strings.HasPrefix(name, prefix) {
						sum += size
					}
				}
				wrongState := sum >= s.Max && !s.Reached || sum < s.Max-s.Max/resumeShare && s.Reached
				if s.Used != sum || s.Max != int64(limits[s.Name]) || wrongState {
					t.Fatalf("%+v, with the sizes %v and the limits %v", s, v.sizes, limits)
				}
			}
		}
	})
}

func TestBlockedClientResumes(t *testing.T) {
	for name, relieve := range map[string]func(*testVHost, *testConn){
		"consumed": func(v *testVHost, _ *testConn) { v.grow("q", -500) },
		"raised":   func(v *testVHost, _ *testConn) { v.configure(map[string]int{MaxBytes: 1001}) },
		"cleared":  func(v *testVHost, _ *testConn) { v.configure(nil) },
		"it consumes": func(v *testVHost, c *testConn) {
			c.unacked.Store(true)
			v.grow("q", 0)
		},
	} {
		v := newVHost(t, map[string]int{MaxBytes: 1000}, map[string]int64{"q": 1000})
		c := v.connect(false)
		if v.publish(c, "q") || !c.blocked.Load() {
			t.Fatal("a full vhost admits a publisher")
		}
		must.Eventually(t, "the first review", v.wantsReview.Load)
		relieve(v, c)
		must.Eventually(t, name, func() bool { return !c.blocked.Load() && c.Admit() })
	}
}

func TestWorkerOutlastsAConsumerThatOnlyPublishes(t *testing.T) {
	const limit, backlog = 10 << 20, 100 << 20
	v := newVHost(t, map[string]int{MaxBytes: limit}, map[string]int64{"in": backlog, "out": 0})
	flooder, worker := v.connect(true), v.connect(true)
	for v.sizes["out"] < backlog/2 {
		for v.publish(flooder, "in") {
		}
		if !v.publish(worker, "out") {
			t.Fatalf("the worker is blocked at %v", v.sizes)
		}
		worker.Acked()
		v.grow("in", -messageSize)
	}
	for v.publish(v.connect(true), "in") { // reconnecting gains nothing
	}
	if excess := v.sizes["in"] + v.sizes["out"] - backlog; excess > Reserve(limit)+messageSize {
		t.Errorf("the vhost has grown by %d bytes", excess)
	}
	for _, low := range []bool{true, false} {
		if s := v.Status()[0]; s.LowReserve != low {
			t.Errorf("%+v", s)
		}
		v.configure(map[string]int{MaxBytes: limit + 1}) // renews the reserve
	}
}

// The clock is simulated, and each client sends as soon as it may.
func TestRateIsSharedEvenly(t *testing.T) {
	for _, c := range []struct{ clients, perSecond, amount int64 }{
		{1, 1, 1}, {1, 5000, 1}, {500, 100, 1}, {500, 2000, 1}, {7, 1000, 3000}, {50, 1 << 30, 1 << 20},
	} {
		const seconds = 100
		r, start := NewRate(float64(c.perSecond), Burst), int64(time.Hour)
		shares, sent := make([]Share, c.clients), make([]int64, c.clients)
		wakeAt := slices.Repeat([]int64{start}, int(c.clients))
		var total int64
		for now := start; now < start+int64(seconds*time.Second); now = slices.Min(wakeAt) {
			i := slices.Index(wakeAt, now)
			shares[i].Use(r, now)
			for shares[i].Delay(now) == 0 {
				shares[i].Take(c.amount, now)
				total += c.amount
				if now > start { // the first client takes the burst
					sent[i]++
				}
			}
			wakeAt[i] += int64(shares[i].Delay(now))
		}
		want := seconds * c.perSecond
		if max(total-want, want-total) > want/100+c.clients*(c.amount-1) || slices.Max(sent) > slices.Min(sent)*11/10+1 {
			t.Errorf("%+v: %d in total, and %d to %d times by one client", c, total, slices.Min(sent), slices.Max(sent))
		}
	}
}

func TestCheckNamesTheCause(t *testing.T) {
	many := map[string]int{}
	for i := range MaxPrefixes + 1 {
		many[fmt.Sprint(PrefixBytes, i)] = 1
	}
	for want, err := range map[string]error{
		"<nil>":         VHost.Check(map[string]int{MaxBytes: 0, MaxRate: -1, PrefixBytes + "a:b": 1}),
		"on a vhost":    User.Check(map[string]int{MaxBytes: 1}),
		"at least 1":    User.Check(map[string]int{MaxRate: 0}),
		"1 to 255":      VHost.Check(map[string]int{PrefixBytes: 1}),
		"not a pattern": VHost.Check(map[string]int{PrefixBytes + "logs.*": 1}),
		"not exceed":    VHost.Check(map[string]int{MaxBytes: MaxValue + 1}),
		"at most 1000":  VHost.Check(many),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSmallCopiesContinueAfterARestartOfAnOverfullVHost(t *testing.T) {
	v := newVHost(t, map[string]int{MaxBytes: 2 << 20}, map[string]int64{"q": 5 << 20})
	v.Resume()
	s := v.current().spaces[""]
	if !s.AllowsCopy(8<<10) || s.AllowsCopy(8<<10+1) {
		t.Error("only a copy of up to 8 KiB may use the third quarter of the reserve")
	}
	v.grow("q", Reserve(2<<20)/4)
	if s.AllowsCopy(1) {
		t.Error("a copy may use the last quarter of the reserve")
	}
}
