package conformance

import (
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func pythonDriver(t *testing.T, api string) string {
	t.Helper()
	venv := filepath.Dir(brokertest.Need(t, ".cache", "python-sdk", ".installed"))
	return `exec "` + filepath.Join(venv, "bin", "python") + `" -B sdk/python/conformance/driver.py ` + api
}

// Both interfaces share the transports, so CI does not run every combination.
func TestInteropPython(t *testing.T) {
	t.Parallel()
	for api, transport := range map[string]string{"asyncio": "wss", "blocking": "fire"} {
		t.Run(api, func(t *testing.T) {
			t.Parallel()
			suite(t, pythonDriver(t, api), transport)
		})
	}
}
