//go:build !linux

package procgroup

import "os/exec"

// StopWithParent has an effect only on Linux.
func StopWithParent(*exec.Cmd) {}
