package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

const offloadedMessages = 6

func offloadedBody(offset int) string { return fmt.Sprint(offset, strings.Repeat("x", 100_000)) }

func bucketIn(root string) string { return "file://" + filepath.ToSlash(root) + "/bucket" }

// The fixture has the directory of a killed broker and its bucket. FIREMQ_WRITE_FIXTURES=11 wrote it.
func TestOffloadedFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "11" {
		writeOffloadedFixture(t)
	}
	root := fixture(t, "format11-offloaded")
	data, downloaded := filepath.Join(root, "data"), t.TempDir()
	mentions(t, command(t, 0, data, "doctor", "--bucket", bucketIn(root)), "5 stream segments")
	command(t, 0, downloaded, "restore", bucketIn(root), "--download", "--keep-offsets")
	for _, s := range []*session{openSession(t, data, "--bucket", bucketIn(root)), openSession(t, downloaded)} {
		bodies, next := s.replay("tiered")
		if next != offloadedMessages {
			t.Errorf("the stream ends at offset %d", next)
		}
		for offset := range next {
			if bodies[offset] != offloadedBody(int(offset)) {
				t.Errorf("offset %d has %.20q", offset, bodies[offset])
			}
		}
	}
}

// writeOffloadedFixture also deletes a stream, so that the index has removals.
func writeOffloadedFixture(t *testing.T) {
	root := t.TempDir()
	s := openSession(t, filepath.Join(root, "data"), "--default-user", "admin", "--default-pass", "secret", "--bucket", bucketIn(root))
	awaitOffloaded := func(name string) {
		must.Eventually(t, "the closed segments are offloaded", func() bool {
			command(t, 0, s.data, "ctl", "bucket", "sync")
			return strings.Contains(s.get("/queues/%2F/"+name), `"offloaded_segments":5`)
		})
	}
	for _, name := range []string{"deleted", "tiered"} {
		s.declare(name, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 50_000, "x-local-retention-bytes": 0})
		for offset := range offloadedMessages {
			s.publish(name, offloadedBody(offset))
		}
		awaitOffloaded(name)
	}
	head := func() string {
		return string(must.Get(os.ReadFile(filepath.Join(s.data, "streams", "offloaded.json")))(t))
	}
	before := head()
	must.Get(s.ch.QueueDelete("deleted", false, false, false))(t)
	must.Eventually(t, "the index has the removals", func() bool { return head() != before })
	command(t, 0, s.data, "ctl", "bucket", "sync")
	s.Kill()
	for _, unused := range []string{"journal/reserve", "streams/reserve", "run/admin.sock"} {
		os.Remove(filepath.Join(s.data, unused))
	}
	saveFixture(t, "format11-offloaded", root)
}
