package must

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollReturnsTheLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		err := Poll(time.Second, time.Minute, func() error { return io.EOF })
		if waited := time.Since(start); !errors.Is(err, io.EOF) || waited != 61*time.Second {
			t.Errorf("got %v after %v", err, waited)
		}
	})
}

func TestSuspendedProcessGetsAnotherCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		Eventually(t, "the second check", func() bool {
			time.Sleep(2 * Timeout)
			checks++
			return checks == 2
		})
	})
}
