package brokertest

import (
	"os/exec"
	"testing"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procstat"
)

// Process adds the methods that fail a test. It is safe for concurrent use.
type Process struct{ *harness.Process }

// Spawn starts cmd, and kills it and its children when the test ends. It collects the output
// unless cmd.Stdout is set.
func Spawn(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{must.Get(harness.StartGroup(cmd))(t)}
	t.Cleanup(p.Kill)
	return p
}

// Running reports whether the process has started and not ended. p may be nil.
func (p *Process) Running() bool { return p != nil && p.Process.Running() }

// Kill ends a running process as kill -9 does, and waits until it is gone. p may be nil.
func (p *Process) Kill() {
	if p != nil {
		p.Process.Kill()
	}
}

// Wait waits for the end of the process, and returns its exit status, or -1 after a signal.
func (p *Process) Wait(t testing.TB) int {
	t.Helper()
	if !p.ExitsWithin(must.Timeout) {
		t.Fatalf("the process is still running after %s\n%s", must.Timeout, p.Output())
	}
	return p.ExitCode()
}

// Usage returns the sum for some running processes.
func Usage(t testing.TB, pids ...int) procstat.Usage {
	t.Helper()
	return must.Get(procstat.Read(pids...))(t)
}

// PeakResident returns the highest resident memory of the process, in bytes.
func (p *Process) PeakResident(t testing.TB) int64 {
	t.Helper()
	return must.Get(procstat.PeakResident(p.Pid()))(t)
}
