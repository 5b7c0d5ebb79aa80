package ui

import (
	"context"
	"os"
	"os/exec"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestClusterPage(t *testing.T) {
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "cluster.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_BIN="+brokertest.Binary(t))
	if out, err := cmd.CombinedOutput(); err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
