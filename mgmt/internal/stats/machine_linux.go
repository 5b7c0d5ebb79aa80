package stats

import (
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/firemq/firemq/internal/vfs"
)

// ReadMachine asks the system. What it does not tell stays 0.
func ReadMachine(dir string) (m Machine) {
	if p, err := os.ReadFile("/proc/self/statm"); err == nil {
		if fields := strings.Fields(string(p)); len(fields) > 2 {
			pages, _ := strconv.ParseUint(fields[1], 10, 64)
			mapped, _ := strconv.ParseUint(fields[2], 10, 64)
			m.Resident, m.Mapped = pages*uint64(os.Getpagesize()), mapped*uint64(os.Getpagesize())
		}
	}
	m.FilesOpen = openFiles()
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		m.FilesMax = int(min(files.Cur, 1<<31))
	}
	if dir == "" {
		dir = "."
	}
	if free, err := (vfs.OS{}).DiskFree(dir); err == nil {
		m.DiskFree = uint64(free)
	}
	return m
}

// openFiles counts the open files. Since Linux 6.2 the size of their directory is their number; to list them takes the
// kernel most of a millisecond with a thousand connections.
func openFiles() int {
	const dir = "/proc/self/fd"
	if d, err := os.Stat(dir); err == nil && d.Size() > 0 {
		return int(d.Size())
	}
	return listFiles(dir)
}

// listFiles counts what is in a directory of open files, without the one that lists it.
func listFiles(dir string) int {
	d, err := os.Open(dir)
	if err != nil {
		return 0
	}
	names, _ := d.Readdirnames(-1)
	d.Close()
	return max(0, len(names)-1)
}
