package brokertest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"
)

// Clock is the wall clock of the brokers that are started from Binary with Env in their
// environment. It does not affect their monotonic clock, like a step by NTP or by an operator.
//
// The first build compiles every package again, so a test that uses a Clock is named TestInterop.
// FIREMQ_CLOCK_SOURCE names another source tree to build, and FIREMQ_CLOCK_BIN a binary that was
// built this way before.
type Clock struct {
	Binary string
	Env    string // NAME=value, for Options.Env or as an argument of env(1)

	offset *atomic.Int64 // nanoseconds, in a file that the brokers map too
}

// NewClock returns a clock that shows the machine's time until Set is called.
func NewClock(t testing.TB) *Clock {
	t.Helper()
	binary, err := buildWithClock()
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "clock"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Truncate(8); err != nil {
		t.Fatal(err)
	}
	shared, err := syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Munmap(shared) })
	return &Clock{
		Binary: binary,
		Env:    "WALL_CLOCK_OFFSET_FILE=" + file.Name(),
		offset: (*atomic.Int64)(unsafe.Pointer(&shared[0])),
	}
}

// Set steps the clock to the machine's time plus offset. Running brokers see the step at once.
func (c *Clock) Set(offset time.Duration) { c.offset.Store(int64(offset)) }

// Start is the package's Start for a broker with this clock.
func (c *Clock) Start(t testing.TB, o Options) *Broker {
	t.Helper()
	o.Binary = c.Binary
	o.Env = append([]string{c.Env}, o.Env...)
	return Start(t, o)
}

// offsetSource is added to the standard library's package time.
const offsetSource = `package time

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

var wallOffset = func() *atomic.Int64 {
	name, ok := syscall.Getenv("WALL_CLOCK_OFFSET_FILE")
	if !ok {
		return new(atomic.Int64)
	}
	fd, err := syscall.Open(name, syscall.O_RDONLY, 0)
	if err != nil {
		panic("open " + name + ": " + err.Error())
	}
	defer syscall.Close(fd)
	shared, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic("map " + name + ": " + err.Error())
	}
	return (*atomic.Int64)(unsafe.Pointer(&shared[0]))
}()

func offsetNow() (int64, int32, int64) {
	sec, nsec, mono := runtimeNow()
	wall := sec*1e9 + int64(nsec) + wallOffset.Load()
	return wall / 1e9, int32(wall % 1e9), mono
}
`

var buildWithClock = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("FIREMQ_CLOCK_BIN"); bin != "" {
		return filepath.Abs(bin)
	}
	files, err := changedTimePackage()
	if err != nil {
		return "", fmt.Errorf("add an offset to time.Now: %w", err)
	}
	return compileWith(cmp.Or(os.Getenv("FIREMQ_CLOCK_SOURCE"), Root()), "-clock", files)
})

// changedTimePackage returns the files of package time that differ, by their paths.
func changedTimePackage() (map[string]string, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	pkg := filepath.Join(strings.TrimSpace(string(goroot)), "src", "time")
	source, err := os.ReadFile(filepath.Join(pkg, "time.go"))
	if err != nil {
		return nil, err
	}
	const now = "func Now() Time {\n\tsec, nsec, mono := "
	before, after, found := strings.Cut(string(source), now+"runtimeNow()")
	if !found {
		return nil, errors.New("this Go release reads the clock differently; update changedTimePackage")
	}
	return map[string]string{
		filepath.Join(pkg, "time.go"):   before + now + "offsetNow()" + after,
		filepath.Join(pkg, "offset.go"): offsetSource,
	}, nil
}
