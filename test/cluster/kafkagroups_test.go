//go:build linux

package cluster

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/firemq/firemq/internal/must"
)

func TestKafkaGroupLagFollowsTheLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections)
	var seeds []string
	for _, n := range c.nodes {
		addr := n.address(c.port())
		n.flags, seeds = []string{"--kafka", addr}, append(seeds, addr)
	}
	nodes := c.start().healthy()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	k, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.SASL(plain.Auth{User: "app", Pass: "app"}.AsMechanism()),
		kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))
	must.Succeed(t, err)
	defer k.Close()
	must.Succeed(t, k.ProduceSync(ctx, kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr())
	must.Succeed(t, kadm.NewClient(k).CommitAllOffsets(ctx, "billing", kadm.Offsets{"orders": {0: {At: 1}}}))

	nodes[0].kill()
	for _, n := range nodes[1:] {
		c.await("node "+n.name+" reports the lag", func() bool {
			var group struct{ Lag int }
			return n.api("GET", "/kafka/groups/%2F/billing", "", &group) == 200 && group.Lag == 2
		})
	}
}
