package must

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Eventually polls a condition that nothing signals, and ends the test if it is still false after
// Timeout. what describes the condition.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Within(t, Timeout, what, ok)
}

// Within is Eventually for a wait that is longer than Timeout, or whose limit is under test.
func Within(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	unmet := errors.New(what)
	// A condition in the test's own process usually holds within microseconds.
	Succeed(t, poll(100*time.Microsecond, 5*time.Millisecond, limit, func() error {
		if ok() {
			return nil
		}
		return unmet
	}))
}

// Poll calls check once per interval until it returns nil. After the limit it returns the last
// error.
func Poll(interval, limit time.Duration, check func() error) error {
	return poll(interval, interval, limit, check)
}

// poll doubles the pause between two checks until it reaches maxPause.
func poll(pause, maxPause, limit time.Duration, check func() error) error {
	deadline := time.Now().Add(limit)
	for {
		// The clock is read first, so that a process that was suspended gets another check.
		expired := time.Now().After(deadline)
		err := check()
		if err == nil {
			return nil
		}
		if expired {
			return fmt.Errorf("not within %s: %w", limit, err)
		}
		time.Sleep(pause)
		pause = min(2*pause, maxPause)
	}
}
