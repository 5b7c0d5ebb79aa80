//go:build linux

package cluster

import (
	"fmt"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// With FIREMQ_PREVIOUS_BIN, that release sends the files.
func TestSnapshotNeedsNoRoundTripPerFile(t *testing.T) {
	t.Parallel()
	const streams, roundTrip = 300, 300 * time.Millisecond
	c := newCluster(t)
	leader, far := c.nodes[0], c.nodes[2]
	leader.binary = os.Getenv("FIREMQ_PREVIOUS_BIN")
	proxy := far.proxyPeers()
	c.start()
	leader.takeLead()
	ch := leader.connect().Channel
	for i := range streams {
		name := fmt.Sprint("stream", i)
		must.Get(ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "stream"}))(t)
		must.Succeed(t, publish(ch, name, make([]byte, 20_000)))
	}
	c.nodes[1].takeLead() // a broker that closes moves the messages from the journal to the segments
	leader.takeLead()
	c.await("each stream has a file", func() bool { return len(leader.files("files/*")) >= streams })

	far.wipe()
	proxy.latency.Store(int64(roundTrip / 2))
	far.start()
	far.logs("receiving snapshot")
	began := time.Now()
	c.await("the files have arrived", func() bool { return len(far.files("files/*")) >= streams })
	took := time.Since(began)
	t.Logf("%d files took %v", streams, took)
	if took > streams*roundTrip/2 {
		t.Errorf("the copy took %d round trips", took/roundTrip)
	}
	proxy.latency.Store(0)
	far.takeLead()
	if got := far.length(fmt.Sprint("stream", streams-1)); got != 1 {
		t.Errorf("the last stream has %d messages, want 1", got)
	}
}
