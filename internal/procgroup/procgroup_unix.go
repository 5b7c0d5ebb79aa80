//go:build unix

package procgroup

import (
	"os/exec"
	"syscall"
)

func isolate(attr *syscall.SysProcAttr) { attr.Setpgid = true }

// Signal sends sig to every process in the group that cmd leads.
func Signal(cmd *exec.Cmd, sig syscall.Signal) error { return syscall.Kill(-cmd.Process.Pid, sig) }
