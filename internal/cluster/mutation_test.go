package cluster

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var mutations = flag.Bool("mutations", false, "check that the simulation fails without each sync and term check")

// TestSimulationDetectsMutations recompiles the package with one safeguard removed at a time.
func TestSimulationDetectsMutations(t *testing.T) {
	for _, m := range []struct{ name, file, from, to string }{
		{"file sync", "replica/store.go", "errors.Join(h.Sync(), h.Close())", "h.Close()"},
		{"directory sync", "replica/store.go", "return s.fs.SyncDir(s.dir)", "return nil"},
		{"vote sync", "core.go", "if rd.MustSync {", "if len(rd.Entries) > 0 {"},
		{"sync before acknowledging", "core.go", "(isAppend || m.GetType() == pb.MsgHeartbeat)", "(isAppend || m.GetType() == pb.MsgAppResp)"},
		{"snapshot sync", "core.go", "err := c.disk.persist(s)", "err := error(nil)"},
		{"term check when proposing", "core.go", "p.lease != c.lease", "c.lease == nil"},
		{"term check when applying", "core.go", "for c.checkTerm(); c.raw.HasReady(); c.checkTerm() {", "for c.raw.HasReady() {"},
	} {
		source, err := os.ReadFile(m.file)
		if err != nil || strings.Count(string(source), m.from) != 1 {
			t.Fatalf("%s: %s must contain %q once (%v)", m.name, m.file, m.from, err)
		}
		if !*mutations {
			continue
		}
		mutant, overlay := filepath.Join(t.TempDir(), "mutant.go"), filepath.Join(t.TempDir(), "overlay.json")
		noError(t, os.WriteFile(mutant, []byte(strings.Replace(string(source), m.from, m.to, 1)), 0o600))
		noError(t, os.WriteFile(overlay, encodeJSON(map[string]any{"Replace": map[string]string{m.file: mutant}}), 0o600))
		out, _ := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-run=^TestSimulation$", ".", "-seeds=500").CombinedOutput()
		if _, finding, found := strings.Cut(string(out), "invariant violated with"); found {
			finding, _, _ = strings.Cut(finding, "\n")
			t.Logf("without the %s:%s", m.name, finding)
		} else {
			t.Errorf("the simulation finds nothing without the %s:\n%s", m.name, out)
		}
	}
}
