//go:build !linux

package harness

import "syscall"

// DieWithParent is Linux's; elsewhere a test process that is killed leaves its brokers running.
func DieWithParent(syscall.Signal) *syscall.SysProcAttr { return nil }
