package journal

import (
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// The keeper may run before or after the consumer has emptied the previous segment. Neither order
// may cost a new file.
func TestSpareSurvivesALateKeeper(t *testing.T) {
	creates := 0
	j, _ := mustOpen(t, Options{SegmentBytes: 16 << 10, manual: true, FS: &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate {
			creates++
		}
		return nil
	}}})
	segment := strings.Repeat("m", 11<<10)
	previous := publish(j, segment, Target{1, 1, 0})
	for i := range uint64(40) {
		next := publish(j, segment, Target{1, i + 2, 0})
		j.step()
		if i%2 == 0 {
			j.keepOnce()
		}
		j.Free(previous.pos, 1, 1)
		j.keepOnce()
		previous = next
	}
	if creates > 8 {
		t.Errorf("%d files were created for 40 segments", creates)
	}
}

func TestPreparedSegmentOpensWhileTheKeeperWaitsForTheDisk(t *testing.T) {
	j, _ := mustOpen(t, Options{SegmentBytes: 16 << 10, manual: true, FS: vfs.NewMem()})
	segment := strings.Repeat("m", 11<<10)
	publish(j, segment, Target{1, 1, 0})
	j.step()
	j.keepOnce()
	second := publish(j, segment, Target{1, 2, 0})
	j.files.Lock()
	defer j.files.Unlock()
	committed := make(chan Position, 1)
	go func() {
		j.step()
		committed <- j.Committed()
	}()
	if end := must.Receive(t, committed); end <= second.pos {
		t.Errorf("committed up to %d, but the message is at %d", end, second.pos)
	}
}

// reportingDisk reports a fixed amount of free space.
type reportingDisk struct {
	vfs.FS
	free int64
}

func (d *reportingDisk) DiskFree(string) (int64, error) { return d.free, nil }

// A spare that does not fit would take the last free bytes from the definitions and the streams.
func TestSpareIsNotWrittenWithoutSpace(t *testing.T) {
	const segmentBytes = 64 << 10
	for free, fits := range map[int64]bool{
		4 << 10:          false,
		segmentBytes:     false,
		2 * segmentBytes: true,
		0:                true, // the file system does not report its space
	} {
		written := false
		disk := &reportingDisk{free: free, FS: &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
			written = written || op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, spareName)
			return nil
		}}}
		j, _ := mustOpen(t, Options{SegmentBytes: segmentBytes, manual: true, FS: disk})
		publish(j, "first", Target{1, 1, 0})
		j.step()
		j.keepOnce()
		if written != fits || j.Low() == fits {
			t.Errorf("%d bytes free: spare written %t, low %t", free, written, j.Low())
		}
		disk.free = 2 * segmentBytes
		j.keepOnce()
		if !written || j.Low() {
			t.Errorf("space after %d bytes free: spare written %t, low %t", free, written, j.Low())
		}
	}
}

// The first segment is sealed as soon as the second is ready, however few messages it has.
func TestEarlySealDoesNotBlockPublishers(t *testing.T) {
	const segmentBytes = 64 << 10
	j, _ := mustOpen(t, Options{SegmentBytes: segmentBytes, manual: true, FS: &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, reserveName) {
			return syscall.ENOSPC
		}
		return nil
	}}})
	message := strings.Repeat("m", 1<<10)
	stored := 0
	for seq := uint64(1); !j.Low(); seq++ {
		if stored > 2*segmentBytes {
			t.Fatalf("publishers are not blocked after %d bytes without a reserve", stored)
		}
		publish(j, message, Target{1, seq, 0})
		stored += len(message)
		j.step()
		j.keepOnce()
	}
	if stored < segmentBytes*3/4 {
		t.Errorf("publishers are blocked after %d bytes, with segments of %d bytes", stored, segmentBytes)
	}
}

func TestLargeRecordsGetNoSpareOnANearlyFullDisk(t *testing.T) {
	const segmentBytes = 64 << 10
	for _, c := range []struct {
		record, free  int64
		prepared, low bool
	}{
		{segmentBytes / 2, 20 * segmentBytes, true, false},
		{segmentBytes / 4, 2 * segmentBytes, true, false},
		{segmentBytes / 2, 2 * segmentBytes, false, false},
		{segmentBytes / 2, segmentBytes, false, true},
	} {
		disk := &reportingDisk{FS: vfs.NewMem()}
		j, _ := mustOpen(t, Options{SegmentBytes: segmentBytes, manual: true, FS: disk})
		for seq := range uint64(12) {
			if seq == 6 {
				disk.free = c.free
			}
			publish(j, strings.Repeat("x", int(c.record)), Target{1, seq + 1, 0})
			j.step()
			j.keepOnce()
		}
		if prepared := j.next.exists.Load(); prepared != c.prepared || j.Low() != c.low {
			t.Errorf("%+v: prepared %t, low %t", c, prepared, j.Low())
		}
		mustClose(t, j)
	}
}
