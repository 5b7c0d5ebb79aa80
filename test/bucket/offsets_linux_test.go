package bucket_test

import (
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// The first two starts have no space for the segment after the gap.
func TestTieredRestoreOnAFullDiskAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	s := series{"events", 32}
	b := startOn(t, t.TempDir())
	s.declareLocal(t, b)
	s.fill(t, b, 0, savedCount)
	disk := brokertest.NewDisk(t, 200)
	data := filepath.Join(disk.Dir, "data")
	_, store := listen(t)
	firemq(t, store, "restore", archiveOf(t, b), "--data", data)
	release := disk.Fill(t, 0)
	b = startOn(t, data)
	logOnFailure(t, b)
	b.Crash(t)
	waiting := overKafka(t, b, s.name, origin{offset: lostCount})
	s.wantBodies(t, overKafka(t, b, s.name, origin{}), 0, savedCount)
	release()
	s.fill(t, b, lostCount, laterCount)
	s.wantBodies(t, waiting, lostCount, laterCount)
	b.Kill()
	disk.CutPower(t)
	b.Start(t)
	s.wantBodies(t, overAMQP(t, b, s.name, origin{offset: lostCount}), lostCount, laterCount)
	s.wantCaughtUp(t, b, savedCount+laterCount-lostCount)
}
