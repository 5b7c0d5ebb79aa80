package shovel_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// A link has the URIs of all nodes of its source, and the node that it chose stays down.
func TestLinksLeaveDeadNode(t *testing.T) {
	t.Parallel()
	for name, link := range map[string]func(dest *node, uris []string){
		"shovel": func(dest *node, uris []string) { dest.setShovel(object{"src-uri": uris}) },
		"federation": func(dest *node, uris []string) {
			dest.call("PUT", "/api/parameters/federation-upstream/%2F/up",
				object{"value": object{"uri": uris, "queue": "a", "reconnect-delay": 1}})
			dest.call("PUT", "/api/policies/%2F/federate", object{"pattern": "^b$", "definition": object{"federation-upstream-set": "all"}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, dest := startCluster(t), startFireMQ(t)
			nodes[0].declare("a", nil)
			dest.declare("b", nil)
			// A federated queue fetches messages only for a consumer.
			deliveries := must.Get(dest.channel().Consume("b", "", true, false, false, false, nil))(t)
			link(dest, []string{nodes[0].amqp, nodes[1].amqp, nodes[2].amqp})
			own := consumerNode(nodes)
			own.kill()
			survivors := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == own })
			must.Eventually(t, "a write through a surviving node", func() bool {
				status, _ := survivors[0].api.Request("PUT", "/api/vhosts/%2F", object{})
				return status/100 == 2
			})
			survivors[0].fill("a", 1, 16)
			must.Eventually(t, "the message at the destination", func() bool {
				select {
				case _, open := <-deliveries:
					return open
				default:
					return false
				}
			})
		})
	}
}

// consumerNode waits for the cluster's only consumer, and returns the node that it is connected to.
func consumerNode(nodes []*node) *node {
	var consumers []api.Consumer
	must.Eventually(nodes[0].t, "the link's consumer", func() bool {
		_, text := nodes[0].api.Request("GET", "/api/consumers", nil)
		return json.Unmarshal([]byte(text), &consumers) == nil && len(consumers) == 1
	})
	name := consumers[0].ChannelDetails.Node
	return nodes[name[len(name)-1]-'a']
}
