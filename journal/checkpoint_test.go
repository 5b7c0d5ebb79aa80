package journal

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func TestOnlyAnUnexpectedlyUnusableCheckpointIsLogged(t *testing.T) {
	// crashAfterTraffic returns the files of a journal that has left its checkpoint's segment behind.
	crashAfterTraffic := func(consumed bool) map[string][]byte {
		mem := vfs.NewMem()
		j, _ := mustOpen(t, Options{FS: mem, SegmentBytes: 8 << 10, manual: true})
		checkpoint := j.BeginCheckpoint()
		j.step()
		must.Succeed(t, checkpoint.Save(func(io.Writer) error { return nil }))
		for seq := uint64(1); seq <= 100; seq++ {
			e := publish(j, strings.Repeat("m", 400), Target{1, seq, 0})
			if consumed {
				settle(j, 1, seq, seq)
				j.Free(e.pos, 1, 1)
			}
			j.step()
			j.keepOnce()
		}
		return files(t, mem, "journal")
	}

	freed := crashAfterTraffic(true)
	if _, exists := freed[segmentName(1)]; exists {
		t.Fatal("the checkpoint's segment was not freed")
	}
	lost := crashAfterTraffic(false)
	delete(lost, segmentName(1))
	damaged := crashAfterTraffic(true)
	damaged[checkpointName][checkpointHead] ^= 1

	for name, c := range map[string]struct {
		files map[string][]byte
		warns bool
	}{
		"freed segment":      {freed, false},
		"lost segment":       {lost, true},
		"damaged checkpoint": {damaged, true},
	} {
		var log strings.Builder
		mustOpen(t, Options{FS: folder(t, c.files), Log: slog.New(slog.NewTextHandler(&log, nil)), manual: true})
		if strings.Contains(log.String(), "checkpoint ignored") != c.warns {
			t.Errorf("%s: want a warning: %t; the log has %q", name, c.warns, log.String())
		}
	}
}
