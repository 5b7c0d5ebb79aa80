package procgroup

import (
	"os/exec"
	"syscall"
)

func isolate(attr *syscall.SysProcAttr) { attr.CreationFlags |= syscall.CREATE_NEW_PROCESS_GROUP }

// Signal sends sig to the group's leader only. Windows supports no signal other than SIGKILL.
func Signal(cmd *exec.Cmd, sig syscall.Signal) error { return cmd.Process.Signal(sig) }
