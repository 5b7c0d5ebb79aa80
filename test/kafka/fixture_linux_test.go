package kafka

import (
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// openFixtureAtItsTime starts a broker whose clock shows a minute after the fixture was written.
func openFixtureAtItsTime(t *testing.T, name string) (n *brokertest.Broker, written time.Time) {
	clock := brokertest.NewClock(t)
	n, written = extractFixture(t, name)
	clock.Set(time.Until(written) + time.Minute)
	n.Options.Binary = clock.Binary
	n.Options.Env = append(n.Options.Env, clock.Env)
	n.Start(t)
	return n, written
}

// A stream forgets a producer after a day.
func TestInteropFormat5KeepsProducers(t *testing.T) {
	t.Parallel()
	n, written := openFixtureAtItsTime(t, "format5-kafka")
	s := newScene(t, n.Addr("kafka"), "events")
	b := newBatch("a b")
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, 0 // as in populateFormat5
	b.FirstTimestamp = written.UnixMilli()                   // the broker refuses a time in its future
	b.MaxTimestamp = b.FirstTimestamp
	repeated := s.dial().produce(produceRequest(s.name, 0, encode(b)))
	s.equal("offset of a repeated batch", repeated.BaseOffset, len(allCodecs))
}

// Compaction removes a tombstone after a day.
func TestInteropFormat8KeepsTombstones(t *testing.T) {
	t.Parallel()
	n, _ := openFixtureAtItsTime(t, "format8-kafka")
	table := newScene(t, n.Addr("kafka"), "table")
	table.awaitCompacted(n.API, 2, 4)
	table.equal("values of a compacted topic", values(table.read(0, 0, 2)), " new")
}
