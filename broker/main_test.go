package broker

import (
	"os"
	"testing"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/procs"
)

func TestMain(m *testing.M) {
	// All tests and simulations of this package run the concurrent path, whatever the machine. The
	// tests of the server cover the other one.
	procs.ForcedWorkers = 4
	os.Exit(leak.Main(m.Run))
}
