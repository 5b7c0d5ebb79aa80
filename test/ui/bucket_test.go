package ui

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestBucket runs bucket.test.js against a writer, a guest, a broker whose bucket fails and one without a bucket.
func TestBucket(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	start := func(dir string) *brokertest.Broker {
		return brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: []string{"--bucket", "file://" + dir, "--bucket-interval", "1s"}})
	}
	shared, file := t.TempDir(), filepath.Join(t.TempDir(), "<b>file")
	must.Succeed(t, os.WriteFile(file, nil, 0o600))
	writer := start(shared)
	writer.API.Call(t, "POST", "/api/bucket/sync", nil)

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "bucket.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+writer.HTTPURL, "GUEST_HTTP_URL="+start(shared).HTTPURL,
		"FAILING_HTTP_URL="+start(file).HTTPURL, "OFF_HTTP_URL="+brokertest.Start(t, brokertest.Options{}).HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
