//go:build linux

package federationbench

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestFederatedClustersExample(t *testing.T) {
	// t.TempDir would make the paths of the admin sockets too long.
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cmd := exec.Command(filepath.Join(brokertest.Root(), "examples", "federated_clusters.sh"))
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "FIREMQ_BIN=" + brokertest.Binary(t)}
	cmd.SysProcAttr = harness.DieWithParent(syscall.SIGTERM)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "hello from east") {
		t.Fatalf("%v\n%s", err, out)
	}
	err = os.Remove(dir)
	if err != nil {
		t.Errorf("the example left files behind: %v", err)
	}
}
