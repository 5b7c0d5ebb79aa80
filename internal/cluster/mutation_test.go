package cluster

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var mutations = flag.Bool("mutations", false, "check that the simulation fails without each safeguard")

// TestSimulationDetectsMutations recompiles the package with one safeguard removed at a time.
func TestSimulationDetectsMutations(t *testing.T) {
	for _, m := range []struct{ name, file, from, to string }{
		{"file sync", "replica/copies.go", "errors.Join(s.syncGradually(h, f), h.Close())", "h.Close()"},
		{"directory sync", "replica/copies.go", "err := s.fs.SyncDir(s.dir)", "err := error(nil)"},
		{"log sync", "wal/wal.go", "err := syncFile(l.file)", "err := error(nil)"},
		{"rewrite of the last batch", "wal/read.go", "c.unproven = slices.Clone(lastBatch)", "_ = lastBatch"},
		{"sync of the state's name", "member.go", "h.fs.SyncDir(h.path(raftDir))", "error(nil)"},
		{"vote sync", "ready.go", "if w.MustSync {", "if len(w.Entries) > 0 {"},
		{"sync before acknowledging", "ready.go", "(isAppend || m.GetType() == pb.MsgHeartbeat)", "(isAppend || m.GetType() == pb.MsgAppResp)"},
		{"snapshot sync", "ready.go", "err := c.disk.persist(s)", "err := error(nil)"},
		{"term check when proposing", "core.go", "p.lease != c.lease", "c.lease == nil"},
		{"term check when applying", "ready.go", "for c.checkTerm(); c.work != nil || c.raw.HasReady(); c.checkTerm() {", "for c.work != nil || c.raw.HasReady() {"},
		{"check of the log's end", "wal/read.go", "synced.segment == last && synced.end > c.end", "false"},
		{"space check", "space.go", "able >= min(c.quorum, len(c.voters))", "able >= 0"},
		{"connection for appends", "appends.go", "return m.GetType() == pb.MsgApp", "return false"},
		{"empty probes", "ready.go", "m.Entries = nil", ""},
		{"inode check", "space.go", "return s.Inodes == nil ||", "return true ||"},
		{"time of the majority", "clock.go", "return now.wall - offset", "return now.wall"},
		{"clock check of a successor", "leadership.go", "case r.clockIsWrong():", "case false:"},
		{"claims", "claims.go", "c[peer.Name] = peer", ""},
		{"wait for claims", "join.go", "case !listened:", "case false:"},
		{"fence", "claims.go", "c.fenced = claimed ||", "c.fenced ="},
		{"wait of a sole voter", "claims.go", "alone && !listened", "alone && false"},
		{"check for divergence", "divergence.go", "&& c.disproves(m)", "&& false"},
		{"check of acknowledgements", "divergence.go", "if !isAck(m) {", "if true {"},
		{"files of a trailing state", "replica/shortlived.go", "c.synced < 0 && !c.resynced", "!c.resynced"},
		{"entries of unsynced files", "state.go", "d.releasable(s.Index)", "s.Index"},
		{"refill at a start", "member.go", "s.disk.removedBy(s.log.Entries)", "nil"},
		{"wait for appends in flight", "replica/handle.go", "h.awaitAll()\n", "\n"},
		{"admission of appends in flight", "replica/fs.go", "used := r.admitted.Add(size) +", "r.admitted.Add(size); used := size +"},
		{"nonces", "lineage.go", " || differ(own.Nonce, p.Nonce)", ""},
	} {
		source, err := os.ReadFile(m.file)
		if err != nil || strings.Count(string(source), m.from) != 1 {
			t.Fatalf("%s: %s must contain %q once (%v)", m.name, m.file, m.from, err)
		}
		if !*mutations {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			mutant, overlay := filepath.Join(t.TempDir(), "mutant.go"), filepath.Join(t.TempDir(), "overlay.json")
			noError(t, os.WriteFile(mutant, []byte(strings.Replace(string(source), m.from, m.to, 1)), 0o600))
			noError(t, os.WriteFile(overlay, encodeJSON(map[string]any{"Replace": map[string]string{m.file: mutant}}), 0o600))
			findViolation(t, overlay)
		})
	}
}

// findViolation runs 500 seeds of each simulation. They take turns, because usually only one of them
// can find a mutation, and it does so with an early seed.
func findViolation(t *testing.T, overlay string) {
	const seeds, turn = 500, 50
	var out []byte
	for first := 1; first <= seeds; first += turn {
		cmd := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-failfast", "-timeout=0",
			"-run=^TestSimulation(|OfMembership|OfRollbacks|OfLogDamage|OfPipelines|OfDiskErrors|OfRepeatedDiskErrors)$", ".")
		cmd.Env = append(os.Environ(), fmt.Sprint("FIREMQ_SEED=", first), fmt.Sprint("FIREMQ_SEEDS=", turn))
		out, _ = cmd.CombinedOutput()
		if _, finding, found := strings.Cut(string(out), "invariant violated with"); found {
			finding, _, _ = strings.Cut(finding, "\n")
			t.Log("found with" + finding)
			return
		}
	}
	t.Errorf("the simulation finds nothing:\n%s", out)
}
