package rabbitconf

import (
	"os"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestClusterReportsRabbitMQsNodeNames(t *testing.T) {
	host, _, _ := strings.Cut(must.Get(os.Hostname())(t), ".")
	for _, x := range []struct{ variables, want []string }{
		{[]string{"hare", "rabbit@mq2", ""}, []string{"hare@" + host, "rabbit@mq2", "rabbit@c"}},
		{[]string{"rabbit", "rabbit", "rabbit"}, []string{"rabbit@a", "rabbit@b", "rabbit@c"}},
	} {
		t.Run(x.variables[0], func(t *testing.T) {
			c := brokertest.NewCluster(t, brokertest.Options{Flags: []string{"--product", "RabbitMQ"}})
			for i, b := range c {
				b.Options.Env = []string{"RABBITMQ_NODENAME=" + x.variables[i]}
			}
			c.Start(t)
			checkNodeNames(t, c, x.want)
		})
	}
}

func checkNodeNames(t *testing.T, c brokertest.Cluster, want []string) {
	leader := want[slices.Index(c, c.Leader(t))]
	c[0].API.Call(t, "PUT", "/api/queues/%2F/q", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`)
	for i, b := range c {
		var overview struct{ Node string }
		b.API.Get(t, "/api/overview?local=true", &overview)
		var queue struct {
			Node, Leader string
			Members      []string
		}
		b.API.Get(t, "/api/queues/%2F/q", &queue)
		if overview.Node != want[i] || queue.Node != leader || queue.Leader != leader || !slices.Equal(queue.Members, want) {
			t.Errorf("%s calls itself %s, and reports the queue %+v; want the nodes %s", b.Name, overview.Node, queue, want)
		}
		for j, other := range c {
			for _, name := range []string{want[j], "firemq@" + other.Name} {
				var node struct{ Name string }
				b.API.Get(t, "/api/nodes/"+name, &node)
				if node.Name != want[j] {
					t.Errorf("on %s, %s selects %s", b.Name, name, node.Name)
				}
			}
		}
		conn := must.Get(amqp.Dial(b.AMQPURL))(t)
		defer conn.Close()
		if text := b.API.Call(t, "GET", "/api/connections", nil); !strings.Contains(text, `"node":"`+want[i]+`"`) {
			t.Errorf("no connection is on %s: %s", want[i], text)
		}
		for path := range strings.FieldsSeq("overview nodes vhosts queues connections cluster cluster-name health/report") {
			if text := b.API.Call(t, "GET", "/api/"+path, nil); strings.Contains(text, "firemq@") {
				t.Errorf("%s on %s: %s", path, b.Name, text)
			}
		}
	}
	next := c.Followers(t)[0]
	next.API.Call(t, "POST", "/api/cluster/transfer", map[string]string{"node": want[slices.Index(c, next)]})
	if c.Leader(t) != next {
		t.Errorf("%s has not become the leader", next.Name)
	}
}
