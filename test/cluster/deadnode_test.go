//go:build linux

package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

// withDeadNode runs a test once for each role of the node that the clients use first. The test gets
// a running cluster that lists this node first.
func withDeadNode(t *testing.T, configure func(*node), test func(*testing.T, *cluster)) {
	t.Parallel()
	for own, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, quickElections)
			for _, n := range c.nodes {
				configure(n)
			}
			nodes := c.start().healthy()
			c.nodes = slices.Concat(nodes[own:], nodes[:own])
			test(t, c)
		})
	}
}

func TestAMQPClientsLeaveDeadNode(t *testing.T) {
	withDeadNode(t, func(*node) {}, func(t *testing.T, c *cluster) {
		h := c.record()
		// Only the transactional publisher and the consumer have all addresses.
		h.awaitTransaction()
		c.nodes[0].kill()
		h.awaitTransaction()
		h.verify(c.nodes[1])
	})
}

// awaitTransaction waits until the consumer has received a transaction that has not begun yet.
func (h *history) awaitTransaction() {
	h.c.t.Helper()
	h.mu.Lock()
	next := h.sent[txPublisher]
	h.mu.Unlock()
	h.c.await("a new transaction is consumed", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return slices.ContainsFunc(h.consumed, func(d delivery) bool { return d.publisher == txPublisher && d.number >= next })
	})
}

func TestGoSDKLeavesDeadNode(t *testing.T) {
	listen := func(n *node) { n.flags = []string{"--fire", n.address(n.c.port())} }
	withDeadNode(t, listen, func(t *testing.T, c *cluster) {
		var hosts []string
		for _, n := range c.nodes {
			hosts = append(hosts, n.flags[1])
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		client, err := fire.Dial(ctx, "fire://app:app@"+strings.Join(hosts, ","))
		must.Succeed(t, err)
		defer client.Close()
		_, err = client.DeclareQueue(ctx, "orders", fire.QueueOptions{})
		must.Succeed(t, err)
		subscription, err := client.Subscribe(ctx, "orders", fire.SubscribeOptions{})
		must.Succeed(t, err)
		must.Succeed(t, client.Publish(ctx, fire.Message{Key: "orders", Body: []byte("held")}))
		_, err = subscription.Next(ctx)
		must.Succeed(t, err)

		c.nodes[0].kill()
		must.Succeed(t, client.Publish(ctx, fire.Message{Key: "orders", Body: []byte("new")}))
		for missing := map[string]bool{"held": true, "new": true}; len(missing) > 0; {
			d, err := subscription.Next(ctx)
			must.Succeed(t, err)
			delete(missing, string(d.Body))
		}
	})
}
