package crash

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	purgedMessages = 800
	evictionLine   = "the trash has evicted a purge or a deletion early"
)

// smallTrash has room for about half of the messages of fillQueue.
var smallTrash = []string{"--trash-size", "512KiB"}

func fillQueue(t *testing.T, b *brokertest.Broker, queue string) {
	t.Helper()
	ctlAs(t, b, "guest", 0, "declare-queue "+queue)
	url := "amqp://guest:guest@" + b.Addr("amqp")
	r := brokertest.Run(t, strings.Repeat("x", 1000), nil, "pub", "--url", url, "--queue", queue, "--count", strconv.Itoa(purgedMessages))
	if r.Code != 0 {
		t.Fatalf("pub: %+v", r)
	}
}

// expectShortfall checks that the restored and the missing messages add up to the removed ones.
func expectShortfall(t *testing.T, b *brokertest.Broker, line string, removed int) {
	t.Helper()
	out := ctlAs(t, b, "guest", 1, line)
	pattern := regexp.MustCompile(`incomplete: (\d+) messages were restored, and the trash has lost (?:at least )?(\d+) messages.* exceeded --trash-size`)
	counts := pattern.FindStringSubmatch(out)
	if counts == nil {
		t.Fatalf("%s: %s", line, out)
	}
	restored, missing := must.Get(strconv.Atoi(counts[1]))(t), must.Get(strconv.Atoi(counts[2]))(t)
	interrupted := strings.Contains(out, "at least") // the kill came between two steps of the eviction
	if missing == 0 || restored+missing > removed || restored+missing < removed && !interrupted {
		t.Errorf("%s: %d restored and %d missing, of %d", line, restored, missing, removed)
	}
}

// awaitStoredEviction returns after the line in the log, which follows a record with the first counts.
func awaitStoredEviction(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	must.Eventually(t, "the log names the eviction", func() bool { return strings.Contains(b.Output(), evictionLine) })
	ctlAs(t, b, "guest", 0, "declare-queue committed") // a confirmed change commits the earlier records
}

func TestUndoReportsAnEvictionAfterACrash(t *testing.T) {
	for _, removal := range []string{"purge", "delete-queue"} {
		t.Run(removal, func(t *testing.T) {
			b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: smallTrash})
			fillQueue(t, b, "q")
			mentions(t, ctlAs(t, b, "guest", 0, removal+" q"), "trash restore q --id 1")
			awaitStoredEviction(t, b)
			b.Crash(t)
			mentions(t, b.API.Call(t, "GET", "/api/health/report", nil), "trash-evicted-early")
			expectShortfall(t, b, "trash restore q --id 1", purgedMessages)
			if report := b.API.Call(t, "GET", "/api/health/report", nil); strings.Contains(report, "trash-evicted-early") {
				t.Errorf("the finding outlasts the restore: %s", report)
			}
		})
	}
}

func TestUndoReportsAnEvictionAfterAFailover(t *testing.T) {
	c := brokertest.StartCluster(t, brokertest.Options{Flags: smallTrash})
	first := c.Leader(t)
	fillQueue(t, first, "q")
	ctlAs(t, first, "guest", 0, "purge q")
	awaitStoredEviction(t, first)
	first.Kill()
	expectShortfall(t, c.Leader(t), "trash restore ^q --pattern --id 1 --last-id 1", purgedMessages)
}

func TestUndoOfAnErasedOrUnknownEntryFails(t *testing.T) {
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir()})
	for _, line := range []string{"declare-queue q", "publish amq.default q a", "purge q", "trash restore q --id 1"} {
		ctlAs(t, b, "guest", 0, line)
	}
	b.Crash(t)
	ctlAs(t, b, "guest", 0, "trash restore q --id 1") // nothing of it is missing
	mentions(t, ctlAs(t, b, "guest", 0, "purge q"), "--id 2")
	ctlAs(t, b, "guest", 0, "trash empty q")
	b.Crash(t)
	for _, flags := range []string{"", " --dry-run", " --json", " --pattern --last-id 3"} {
		mentions(t, ctlAs(t, b, "guest", 1, "trash restore q --id 2"+flags), "lost 1 message of the selection, because the entry was erased")
	}
	mentions(t, ctlAs(t, b, "guest", 1, "trash restore q --id 99"), "no such entry")
}

func TestOfflineCommandsCountTheTrash(t *testing.T) {
	data, archive := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	b := brokertest.Start(t, brokertest.Options{Data: data})
	fillQueue(t, b, "q")
	command(t, 0, data, "ctl", "purge", "q")
	mentions(t, command(t, 0, data, "ctl", "trash", "list"), "(data directory owner)")
	command(t, 0, data, "ctl", "backup", archive)
	b.Stop(t)
	line := fmt.Sprintf("The trash has %d messages more.", purgedMessages)
	mentions(t, command(t, 0, data, "doctor"), line)
	mentions(t, command(t, 0, t.TempDir(), "restore", archive), line)
}
