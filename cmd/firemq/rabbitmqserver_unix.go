//go:build unix

package main

import (
	"os/exec"
	"syscall"
)

// startInNewSession keeps the terminal's signals from the process.
func startInNewSession(c *exec.Cmd) error {
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return c.Start()
}
