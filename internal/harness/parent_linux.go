package harness

import "syscall"

// DieWithParent has the kernel send sig to a child process when this process dies.
func DieWithParent(sig syscall.Signal) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: sig}
}
