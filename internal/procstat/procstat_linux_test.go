package procstat

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestMemoryAndItsPeak(t *testing.T) {
	const size = 64 << 20
	self := os.Getpid()
	before := must.Get(Read(self))(t)
	memory := must.Get(syscall.Mmap(-1, 0, size, syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE))(t)
	after := must.Get(Read(self))(t)
	must.Succeed(t, syscall.Munmap(memory))
	if after.Anonymous-before.Anonymous < size/2 || after.Resident-before.Resident < size/2 || after.CPU <= before.CPU {
		t.Errorf("the usage went from %+v to %+v", before, after)
	}
	peak := must.Get(PeakResident(self))(t)
	must.Succeed(t, ResetPeak(self))
	if reset := must.Get(PeakResident(self))(t); peak-reset < size/2 {
		t.Errorf("the peak is %d, and %d after its reset", peak, reset)
	}
}

func TestChildProcess(t *testing.T) {
	child := exec.Command("cat")
	input := must.Get(child.StdinPipe())(t)
	must.Succeed(t, child.Start())
	pids := must.Get(Descendants(os.Getpid()))(t)
	input.Close()
	must.Succeed(t, child.Wait())
	if !slices.Contains(pids, child.Process.Pid) {
		t.Errorf("%v lacks the child", pids)
	}
	must.Get(Read(pids...))(t)
	if _, err := Read(child.Process.Pid); err == nil {
		t.Error("a process that has ended has a usage")
	}
}
