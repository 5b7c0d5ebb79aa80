package ui

import "testing"

func TestLayout(t *testing.T) {
	t.Parallel()
	runOnSample(t, "layout.test.js")
}
