package conformance

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// typeScript is the command of a driver of the TypeScript SDK, which "make deps" builds.
func typeScript(t *testing.T, driver string) string {
	t.Helper()
	return `exec node "` + compiledTypeScript(t, "conformance", driver) + `"`
}

func compiledTypeScript(t *testing.T, folder, file string) string {
	t.Helper()
	return filepath.Join(filepath.Dir(brokertest.Need(t, "sdk", "ts", "dist", ".built")), folder, file)
}

// nodeTests runs a file of sdk/ts/test, and requires that it skips nothing.
func nodeTests(t *testing.T, file string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), suiteLimit)
	defer cancel()
	args = append([]string{"--test-reporter=tap", compiledTypeScript(t, "test", file)}, args...)
	out, err := exec.CommandContext(ctx, "node", args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "# skipped 0\n") {
		t.Errorf("%s: %v\n%s", file, err, out)
	}
}

func TestTypeScript(t *testing.T) {
	t.Parallel()
	driver := typeScript(t, "node.js")
	overAllTransports(t, func(t *testing.T, transports string) { suite(t, driver, transports) })
}

func TestTypeScriptWithBroker(t *testing.T) {
	t.Parallel()
	nodeTests(t, "broker.js", brokertest.Shared(t).FireURL)
}

// In a page of a headless browser.
func TestTypeScriptInChromium(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	suiteWithoutZstd(t, typeScript(t, "chromium.js"), "ws")
}
