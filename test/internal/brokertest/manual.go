package brokertest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// ManualStep is a block of shell commands in the manual, with the block of output that follows it.
type ManualStep struct{ Script, Output string }

var manualStep = regexp.MustCompile("(?s)```sh\n(.*?)```(?:\n\n```text\n(.*?)```)?")

// ManualSteps returns the steps of a page below the repository's root. from and to are texts that
// enclose them, and may be empty.
func ManualSteps(t testing.TB, page, from, to string) (steps []ManualStep) {
	t.Helper()
	text := string(must.Get(os.ReadFile(filepath.Join(Root(), page)))(t))
	_, text, _ = strings.Cut(text, from)
	if to != "" {
		text, _, _ = strings.Cut(text, to)
	}
	for _, m := range manualStep.FindAllStringSubmatch(text, -1) {
		steps = append(steps, ManualStep{m[1], m[2]})
	}
	if len(steps) == 0 {
		t.Fatalf("%s has no commands between %q and %q", page, from, to)
	}
	return steps
}
