package iopace

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var commits uint64
		quit := make(chan struct{})
		p := New(func() uint64 { return commits }, quit)
		expect := func(step time.Duration, newCommits uint64, pause time.Duration) {
			t.Helper()
			time.Sleep(step)
			commits += newCommits
			began := time.Now()
			p.Yield()
			if got := time.Since(began); got != pause {
				t.Errorf("paused for %v, want %v", got, pause)
			}
		}
		expect(10*time.Millisecond, 0, 0)
		expect(10*time.Millisecond, 1, 20*time.Millisecond)
		expect(time.Minute, 5, maxPause)
		expect(10*time.Millisecond, 0, 0)
		close(quit)
		expect(10*time.Millisecond, 1, 0)
	})
}

type slowReceiver struct{}

func (slowReceiver) Write(b []byte) (int, error) {
	time.Sleep(time.Second) // on the fake clock of synctest
	return len(b), nil
}

func TestWriterCountsOnlyTheTimeOfReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var commits uint64
		w := New(func() uint64 { return commits }, nil).Writer(slowReceiver{})
		began := time.Now()
		for range 4 {
			commits++
			time.Sleep(time.Millisecond)
			w.Write(make([]byte, StepBytes/2))
		}
		if got, want := time.Since(began), 4*time.Second+12*time.Millisecond; got != want {
			t.Errorf("took %v, want %v", got, want)
		}
	})
}
