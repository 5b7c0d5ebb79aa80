package nodefiles

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// ReadPID returns the process ID in a PID file.
func ReadPID(file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || pid <= 0 {
		return 0, fmt.Errorf("%s does not contain a process ID", file)
	}
	return pid, nil
}

// IsRunning reports whether a process exists and has not exited.
func IsRunning(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err == nil {
		// A container's first process often does not reap orphans, which then remain as zombies.
		afterName := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
		return !strings.HasPrefix(afterName, " Z")
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer process.Release()
	return !errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// IsBroker reports whether a running process has one of the broker's program names. A process ID
// from a file or from another PID namespace can belong to any program. It is false without /proc.
func IsBroker(pid int) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return false
	}
	program, _, _ := strings.Cut(string(line), "\x00")
	name := filepath.Base(program)
	return name == "rabbitmq-server" || name == "firemq"
}
