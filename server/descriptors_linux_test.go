package server

import (
	"os"
	"os/exec"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/loop"
)

// The measurement has a process of its own, because other tests open and close descriptors.
func TestFilesPerLoopIsMeasured(t *testing.T) {
	const variable = "FIREMQ_TEST_COUNT_FILES"
	if os.Getenv(variable) == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"=1")
		output, err := child.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	filesWith := func(loops int) int {
		s := must.Get(loop.New(loop.Options{Loops: loops}))(t)
		defer s.Shutdown(t.Context())
		return countOpenFiles()
	}
	// Rounding ignores the connection of the loops' self-check, which closes in the background.
	const more = 32
	few := filesWith(1)
	got := (filesWith(1+more) - few + more/2) / more
	if got != filesPerLoop {
		t.Errorf("an event loop has %d descriptors, and the budget reserves %d", got, filesPerLoop)
	}
}
