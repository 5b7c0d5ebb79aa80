// Package procgroup starts a program in its own process group and signals the whole group. Tests
// and benchmarks use it for brokers that run as a script with child processes.
package procgroup

import (
	"os/exec"
	"syscall"
)

// Isolate makes cmd the leader of a new process group. Call it before cmd.Start.
func Isolate(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	isolate(cmd.SysProcAttr)
}
