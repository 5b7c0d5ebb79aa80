package replica

import (
	"errors"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestWindowBoundsEntriesInFlight(t *testing.T) {
	files := newPair(t).fs(0)
	files.OpSize = 64
	for _, want := range []int64{sharedWindow, sharedWindow + ownWindow} {
		f := must.Get(files.Create("data/x"))(t)
		must.Get(f.WriteAt(make([]byte, 10000), 0))(t)
		if got := files.inFlight.Load(); got != want {
			t.Errorf("%d entries in flight, want %d", got, want)
		}
	}
}

func TestDroppedEntryLeavesNoHole(t *testing.T) {
	const perEntry = 10
	files := newPair(t).fs(0)
	f := must.Get(files.Create("data/x"))(t)
	must.Succeed(t, f.Sync())
	files.OpSize = opHeaderSize + perEntry
	propose, errDropped := files.propose, errors.New("dropped")
	files.propose = func(entry []byte) Wait {
		if must.Get(DecodeOp(entry))(t).Offset == perEntry {
			return func() (uint64, error) { return 0, errDropped }
		}
		return propose(entry)
	}
	must.Get(f.WriteAt(make([]byte, 5*perEntry), 0))(t)
	err := f.Close()
	if stored, _ := files.store.Lookup("x"); !errors.Is(err, errDropped) || stored.Size != perEntry {
		t.Errorf("the file has %d bytes, want %d: %v", stored.Size, perEntry, err)
	}
}

func TestAppliedEntriesDoNotRefuseAWriteThatFits(t *testing.T) {
	files := newPair(t).fs(0)
	files.OpSize = blockSize / 2
	files.Admit = func(used, _ int64) error {
		if used > 6*blockSize {
			return syscall.ENOSPC
		}
		return nil
	}
	f := must.Get(files.Create("data/x"))(t)
	for i := range int64(5) {
		must.Get(f.WriteAt(make([]byte, blockSize), i*blockSize))(t)
	}
	must.Succeed(t, f.Close())
}
