//go:build linux

package cluster

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestConnectionsShowTheNodeThatTheClientUses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	for _, n := range c.healthy() {
		n.retry(func(ch *amqp.Channel) error {
			q, err := ch.QueueDeclare("", false, true, true, false, nil)
			if err != nil {
				return err
			}
			if _, err := ch.Consume(q.Name, "", true, false, false, false, nil); err != nil {
				return err
			}
			var connections []api.Connection
			var channels []api.Channel
			var consumers []api.Consumer
			n.api("GET", "/connections", "", &connections)
			n.api("GET", "/channels", "", &channels)
			n.api("GET", "/consumers", "", &consumers)
			if len(connections) != 1 || len(channels) != 1 || len(consumers) != 1 {
				return fmt.Errorf("%d connections, %d channels and %d consumers", len(connections), len(channels), len(consumers))
			}
			for _, got := range []string{connections[0].Node, channels[0].Node, consumers[0].ChannelDetails.Node} {
				if got != "firemq@"+n.name {
					t.Errorf("a client of node %s is shown on %s", n.name, got)
				}
			}
			return nil
		})
	}
	leader := c.healthy()[0]
	out, err := leader.command(brokertest.Binary(t), "ctl", "overview", "--data", leader.data).CombinedOutput()
	if err != nil || strings.Count(string(out), " running") != 3 || !strings.Contains(string(out), " running, leader\n") {
		t.Errorf("ctl overview: %v\n%s", err, out)
	}
}
