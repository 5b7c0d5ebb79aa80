package procgroup

import (
	"os/exec"
	"syscall"
)

// StopWithParent sends SIGTERM to an isolated cmd when the thread that started it ends.
func StopWithParent(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM }
