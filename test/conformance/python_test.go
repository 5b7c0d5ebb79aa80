package conformance

import (
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// Both interfaces share the transports, so CI does not run every combination.
func TestInteropPython(t *testing.T) {
	t.Parallel()
	venv := filepath.Dir(brokertest.Need(t, ".cache", "python-sdk", ".installed"))
	driver := `exec "` + filepath.Join(venv, "bin", "python") + `" -B sdk/python/conformance/driver.py `
	for api, transport := range map[string]string{"asyncio": "wss", "blocking": "fire"} {
		t.Run(api, func(t *testing.T) {
			t.Parallel()
			suite(t, driver+api, transport)
		})
	}
}
