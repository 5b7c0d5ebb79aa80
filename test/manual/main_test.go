// Package manual runs the commands in the manual, and compares their output with the pages.
package manual

import (
	"os"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }
