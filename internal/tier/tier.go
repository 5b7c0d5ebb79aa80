// Package tier lets a test state that it does not belong in "make test".
//
// A package test is in the first tier unless it calls System or Load. It then gives the same result
// on a slow or busy machine, and takes a few seconds at most. test/internal/suite finds these calls
// in the source, so each must be the first statement of its test.
package tier

import (
	"os"
	"testing"
)

// System marks a test that starts a process, waits on a real timer for over a second, or computes
// for several. "make test-system" runs it beside other tests.
func System(t testing.TB) {
	if testing.Short() {
		t.Helper()
		t.Skip("runs in make test-system")
	}
}

// Load marks a test that saturates the machine, or whose result depends on real time or memory.
// "make test-load" runs it with nothing beside it. A plain "go test" may share the machine, so it
// skips the test.
func Load(t testing.TB) {
	if testing.Short() || os.Getenv("FIREMQ_LOAD_TESTS") == "" {
		t.Helper()
		t.Skip("runs in make test-load, or with FIREMQ_LOAD_TESTS=1")
	}
}

// NeedFiles skips the test unless this process and its children may each open n files in addition
// to their usual ones. CI sets FIREMQ_REQUIRE_FILES, which turns the skip into a failure.
func NeedFiles(t testing.TB, n int) {
	t.Helper()
	const usual = 300 // includes the broker's reserve for storage
	limit := fileLimit()
	if limit >= uint64(n+usual) {
		return
	}
	end := t.Skipf
	if os.Getenv("FIREMQ_REQUIRE_FILES") != "" {
		end = t.Fatalf
	}
	end("the test needs %d open files, and the limit is %d: raise it with ulimit -Hn", n+usual, limit)
}
