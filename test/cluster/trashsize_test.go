//go:build linux

package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// Celery's headers are much larger than its bodies, so only a bound on whole records limits the disk use.
func TestTrashSizeBoundsTheDataDirectory(t *testing.T) {
	tier.System(t)
	const (
		mib       = 1 << 20
		trashSize = 100 * mib
		budget    = 2*trashSize + 160*mib // docs/memory.md, "Disk budget"
		perPurge  = 60_000
		record    = 84 + 736
	)
	// The table has 4 bytes for its length, and 6 for each field besides the name and the value.
	task := amqp.Publishing{Body: make([]byte, 84), Headers: amqp.Table{"argsrepr": strings.Repeat("a", 736-4-6-len("argsrepr"))}}
	c := newSingle(t)
	c.flags = append(c.flags, "--trash-size=100MiB")
	n := c.start().nodes[0]
	n.declare("celery", false, nil)
	for range 10 {
		n.publishNumbered("/", "", "celery", 0, perPurge, task)
		n.mustCtl("purge", "celery")
		t.Logf("after a purge, the data directory has %d MiB", brokertest.DiskUsed(t, n.data)/mib)
	}
	check := func() {
		t.Helper()
		// Eviction, compaction and the measurement of records after a start run in the background.
		must.Succeed(t, must.Poll(100*time.Millisecond, patience, func() error {
			var usage ops.Usage
			must.Succeed(t, json.Unmarshal([]byte(n.mustCtl("usage", "--json")), &usage))
			d, used, kept := usage.Disk, brokertest.DiskUsed(t, n.data), int64(n.trashed("celery"))
			state := fmt.Sprintf("%d MiB on disk, %d messages in the trash, usage %+v", used/mib, kept, *d)
			switch {
			case used > budget:
				return fmt.Errorf("the data directory exceeds %d MiB: %s", budget/mib, state)
			case kept*record > trashSize || kept*record < trashSize*3/4:
				return fmt.Errorf("the messages do not match --trash-size: %s", state)
			case d.Trash < kept*record || d.Trash > trashSize || d.VHosts > mib || d.Journal > 64*mib:
				return fmt.Errorf("ctl usage does not attribute the messages to the trash: %s", state)
			}
			t.Log(state)
			return nil
		}))
	}
	check()
	n.kill()
	c.start()
	check()
}
