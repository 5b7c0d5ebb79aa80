package flow

import (
	"testing"
	"testing/synctest"
)

// testWrite records the gate's calls as letters.
type testWrite struct {
	account *Account
	fits    bool
	size    int // 0: it ends with its connection
	calls   string
}

func (w *testWrite) Account() *Account    { return w.account }
func (w *testWrite) Share() (any, int)    { return nil, 0 }
func (w *testWrite) Limited() bool        { return false }
func (w *testWrite) Unowned() (bool, int) { return w.size > 0, w.size }
func (w *testWrite) Announce()            { w.calls += "A" }
func (w *testWrite) Drop()                { w.calls += "D" }

func (w *testWrite) Resume() bool {
	if w.fits {
		w.calls += "R"
	}
	return w.fits
}

func TestDiskGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, clients := open(3)
		a, b, closed := &clients[0].Account, &clients[1].Account, &clients[2].Account
		closed.Close()
		cases := []struct {
			name  string
			write *testWrite
			want  string
		}{
			{"fits at the second sample", &testWrite{account: a}, "AR"},
			{"behind it on its connection", &testWrite{account: a, fits: true}, "AR"},
			{"on another connection", &testWrite{account: b, fits: true}, "R"},
			{"ends with its connection", &testWrite{account: closed, fits: true}, "D"},
			{"outlives its connection", &testWrite{account: closed, fits: true, size: 1}, "R"},
			{"waits until the gate closes", &testWrite{size: maxUnownedBytes}, "D"},
			{"exceeds the memory limit", &testWrite{size: 1}, "D"},
			{"behind other writes of the broker", &testWrite{fits: true, size: 1}, "R"},
		}
		var samples, dropped int
		quit := make(chan struct{})
		sample := func() {
			samples++
			if samples == 2 {
				cases[0].write.fits = true
				close(quit)
			}
		}
		g := NewDiskGate(sample, func(n int) { dropped += n })
		for _, c := range cases {
			g.Enqueue(c.write)
		}
		g.Run(quit)
		g.Close()
		for _, c := range cases {
			if c.write.calls != c.want {
				t.Errorf("%s: calls %q, want %q", c.name, c.write.calls, c.want)
			}
		}
		if dropped != 1 {
			t.Errorf("%d drops were reported, want 1", dropped)
		}
	})
}
