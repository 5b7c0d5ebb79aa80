//go:build linux

package qualify

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var mutate = flag.Bool("mutations", false, "check that the campaign finds a loss without each safeguard")

// TestCampaignDetectsMutations builds the broker with one safeguard removed at a time. Without the
// flag, it only checks that the changes still apply to the source.
func TestCampaignDetectsMutations(t *testing.T) {
	for _, m := range []struct {
		name, file string
		changes    []string // pairs of old and new text
	}{
		{"fsync of the Raft log", "internal/cluster/wal/wal.go", []string{"if err := f.Sync();", "if err := error(nil);"}},
		{"fsync of the journal", "journal/commit.go", []string{"if err := f.Sync();", "if err := error(nil);"}},
		{"wait for a majority", "internal/cluster/commit.go", []string{
			"package cluster", "package cluster; import (\"slices\"; \"time\")",
			"proposal{l, entry,", "proposal{l, slices.Clone(entry),",
			"case o := <-p.done:", "case <-time.After(200 * time.Millisecond): return 0, nil; case o := <-p.done:",
		}},
		{"confirm of a link", "server/internal/link/publisher.go", []string{"ctx, w.flow.Confirm)", "ctx, false)"}},
	} {
		t.Run(m.name, func(t *testing.T) {
			file := filepath.Join(brokertest.Root(), m.file)
			source := string(must.Get(os.ReadFile(file))(t))
			for i := 0; i < len(m.changes); i += 2 {
				if strings.Count(source, m.changes[i]) != 1 {
					t.Fatalf("%s must contain %q once", m.file, m.changes[i])
				}
			}
			if !*mutate {
				return
			}
			mutant := brokertest.BuildWith(t, map[string]string{file: strings.NewReplacer(m.changes...).Replace(source)})
			cmd := exec.Command(os.Args[0], "-test.run=^TestQualifyAsRoot$", "-duration=5m", "-patience=30s")
			cmd.Env = append(os.Environ(), "FIREMQ_BIN="+mutant, "FIREMQ_PREVIOUS_BIN=")
			out, err := cmd.CombinedOutput()
			// A node that notices the loss in its log does not even start to serve.
			finding := regexp.MustCompile(`(loss|offset reused): .*|the Raft log is damaged: \S+`).Find(out)
			if err == nil || finding == nil {
				t.Fatalf("the campaign finds no loss:\n%s", out)
			}
			t.Logf("%s", finding)
		})
	}
}
