package procstat

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Ticks a second of the times in /proc/PID/stat: USER_HZ, which is 100 on every Linux that Go runs on.
const userHZ = 100

// OwnCPU is the CPU time of this process so far.
func OwnCPU() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Descendants returns pid and all processes below it. It reads every process of the system, which
// takes milliseconds, so it must not run while latency is measured.
func Descendants(pid int) ([]int, error) {
	if _, err := readStat(pid); err != nil {
		return nil, fmt.Errorf("read the usage of process %d: %w", pid, err)
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("read the usage of process %d: %w", pid, err)
	}
	children := make(map[int][]int)
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			if s, err := readStat(n); err == nil { // else it ended meanwhile
				children[s.parent] = append(children[s.parent], n)
			}
		}
	}
	tree := []int{pid}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i]]...)
	}
	return tree, nil
}

// Read adds up processes. It fails when the first is gone. The time of another one that has
// exited is counted by its parent.
func Read(pids ...int) (sum Usage, _ error) {
	for i, pid := range pids {
		s, err := readStat(pid)
		// The process CPU clock counts nanoseconds, and /proc only steps of 10 ms.
		const schedulerClock = 2
		var clock unix.Timespec
		if err == nil {
			err = unix.ClockGettime(int32(^pid<<3|schedulerClock), &clock)
		}
		if err != nil && i == 0 {
			return Usage{}, fmt.Errorf("read the usage of process %d: %w", pid, err)
		}
		sum.CPU += time.Duration(clock.Nano()) + s.CPU
		sum.Resident += s.Resident
		sum.Anonymous += anonymousBytes(pid)
	}
	return sum, nil
}

// anonymousBytes returns RssAnon, or 0 if the process has exited.
func anonymousBytes(pid int) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, shared int64
	fmt.Sscan(string(text), &size, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize())
}

// PeakResident returns the highest resident memory since the start or ResetPeak, in bytes.
func PeakResident(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, value, _ := bytes.Cut(status, []byte("VmHWM:"))
	var kib int64
	_, err = fmt.Sscan(string(value), &kib)
	return kib << 10, err
}

// ResetPeak lowers PeakResident to the current resident memory.
func ResetPeak(pid int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)
}

// stat is one process as /proc/PID/stat shows it.
type stat struct {
	Usage  // CPU is that of the children that have exited
	parent int
}

func readStat(pid int) (stat, error) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return stat{}, err
	}
	// The command name is in parentheses and may hold anything, so count from the last one.
	i := bytes.LastIndexByte(line, ')')
	if i < 0 {
		return stat{}, fmt.Errorf("unknown format %q", line)
	}
	// Fields from proc_pid_stat(5), the first one here being number 3.
	f := bytes.Fields(line[i+1:])
	if len(f) < 22 {
		return stat{}, fmt.Errorf("unknown format %q", line)
	}
	num := func(field int) int64 {
		n, _ := strconv.ParseInt(string(f[field-3]), 10, 64)
		return n
	}
	const parent, cutime, cstime, rss = 4, 16, 17, 24
	s := stat{parent: int(num(parent))}
	s.CPU = time.Duration(num(cutime)+num(cstime)) * (time.Second / userHZ)
	s.Resident = num(rss) * int64(os.Getpagesize())
	return s, nil
}
