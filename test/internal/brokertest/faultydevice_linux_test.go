package brokertest

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// A write that the device drops without an error would look like a fault of the broker.
func TestFaultyDeviceReportsEachFailureAsRoot(t *testing.T) {
	if !Isolate(t) {
		return
	}
	disk := NewDisk(t, 600)
	device := disk.UseFaultyDevice(t)
	const marker = "<marker>"
	for _, before := range []int{0, 200 << 10, 1100 << 10, 5 << 20} {
		device.FailWrite(marker)
		f := must.Get(os.Create(filepath.Join(disk.Dir, "file")))(t)
		must.Get(f.Write(append(make([]byte, before), marker...)))(t)
		if err := f.Sync(); !errors.Is(err, syscall.EIO) || device.Armed() {
			t.Errorf("with the marker after %d bytes, fsync returned %v", before, err)
		}
		must.Succeed(t, f.Close())
		disk.CutPower(t)
	}
	device.Remove()
	must.Succeed(t, os.WriteFile(filepath.Join(disk.Dir, "file"), []byte(marker), 0o600))
}
