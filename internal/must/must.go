// Package must ends a test at an unexpected error. It never panics, so the other tests of the
// package still run and the test's processes are still stopped.
package must

import (
	"testing"
	"time"
)

// Timeout bounds every wait for an event. Only a failing test reaches it, even on a busy machine.
const Timeout = 2 * time.Minute

// Succeed ends the test if err is not nil.
func Succeed(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// Get takes the results of a call, and returns its value or ends the test:
//
//	ch := must.Get(conn.Channel())(t)
//
// The test comes last because Go accepts no further argument beside a call with several results.
func Get[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
		return value
	}
}

// Receive returns the next value of a channel, which is the zero value if the channel is closed.
func Receive[T any](t testing.TB, from <-chan T) (value T) {
	select {
	case value = <-from:
	case <-time.After(Timeout):
		t.Helper()
		t.Fatalf("no %T arrived within %s", value, Timeout)
	}
	return value
}
