package compact

import (
	"fmt"
	"math"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestKeyTableStaysWithinItsLimit(t *testing.T) {
	const base, limit = 1 << 40, int64(20_000 * slotBytes)
	key := func(i uint64) []byte { return fmt.Append(nil, i) }
	table := newKeyTable(base, math.MaxUint64, limit)
	defer table.free()
	n := uint64(0)
	for table.put(key(n), base+n) {
		n++
	}
	if n != 17_500 || len(table.slots) != 20_000 {
		t.Fatalf("%d slots took %d keys", len(table.slots), n)
	}
	for i := range n + 100 {
		if table.supersedes(key(i), base+i) || table.supersedes(key(i), base+i-1) != (i < n) {
			t.Fatalf("key %d has the wrong offset", i)
		}
	}
	if !table.put(key(0), base+n) || !table.supersedes(key(0), base) {
		t.Fatal("a full table does not update a key")
	}
	if table.put(key(0), base+math.MaxUint32) {
		t.Fatal("the table took an offset that it cannot represent")
	}
}

func TestThrottleHalvesTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quit, began := make(chan struct{}), time.Now()
		th := throttle{quit: quit, enabled: true, resumed: began}
		for range 1000 {
			time.Sleep(time.Millisecond)
			if err := th.pause(); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 2*time.Second {
			t.Fatalf("one second of work took %v", took)
		}
		close(quit)
		if err := th.pause(); err != errStopped {
			t.Fatalf("got %v after the stop", err)
		}
	})
}
