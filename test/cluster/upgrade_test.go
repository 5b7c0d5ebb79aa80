//go:build linux

package cluster

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// The archive was written by "firemq ctl backup" of a release with format 4, through a cluster node.
func TestBackupOfThePreviousReleaseIsRestored(t *testing.T) {
	t.Parallel()
	c := newSingle(t)
	n := c.nodes[0]
	n.listenForAll()
	brokertest.Shell(t, "zcat testdata/backup-format4.tar.gz >$1", n.data+".tar")
	c.firemq("restore", n.data+".tar", "--data", n.data)
	c.firemq("doctor", "--data", n.data)
	c.start()
	for _, queue := range []string{"classic", "quorum", "stream"} {
		n.retry(func(ch *amqp.Channel) error {
			var args amqp.Table
			if queue == "stream" {
				args = amqp.Table{"x-stream-offset": "first"}
			}
			if got := n.length(queue); got != 100 {
				t.Fatalf("queue %s has %d messages", queue, got)
			}
			ch.Qos(100, 0, false)
			deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
			for i := 0; i < 100 && err == nil; i++ {
				if got, want := string((<-deliveries).Body), fmt.Sprint("message ", i); got != want {
					t.Fatalf("queue %s has %q in place of %q", queue, got, want)
				}
			}
			return err
		})
	}
	ledger := rawstream.Ledger{Stream: "native", Confirmed: 100, Offset: 100}
	must.Succeed(t, ledger.Verify(rawstream.Dial(n.address(n.stream), "app")))
	must.Succeed(t, n.checkRetained([]string{"kept"}))
}
