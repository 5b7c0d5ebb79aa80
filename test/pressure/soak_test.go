//go:build linux

package pressure

import (
	"slices"
	"testing"
)

// "make test-load" runs a small case of each scenario. Any -soak above 0 adds the other variants and
// the full sizes, so -soak=1ms runs each of them once.

// sized returns the size for this run.
func sized[T any](small, full T) T {
	if *soak > 0 {
		return full
	}
	return small
}

// leftToSoak reports whether this run omits a variant, because it is one of soakOnly.
func leftToSoak(variant string, soakOnly ...string) bool {
	return *soak == 0 && slices.Contains(soakOnly, variant)
}

// mostlyWaits lets a test run beside others. A soak run keeps the load up, so it stays serial.
func mostlyWaits(t *testing.T) {
	if *soak == 0 {
		t.Parallel()
	}
}
