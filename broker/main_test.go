package broker

import (
	"os"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) {
	// All tests and simulations of this package run the concurrent path, whatever the machine. The
	// packages above it cover the undivided pass.
	forcedShares = 4
	os.Exit(leak.Main(m.Run))
}
