//go:build linux

package cluster

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// awaitExpiry returns when the leader has expired a new message and removed a new segment. Both have
// the shortest lifetime, so anything that the leader's clock makes overdue is gone too.
func (n *node) awaitExpiry(name string) {
	n.declare(name, false, amqp.Table{"x-queue-type": "quorum", "x-message-ttl": 1})
	n.declare(name+" stream", false, amqp.Table{"x-queue-type": "stream", "x-max-age": "1s", "x-stream-max-segment-size-bytes": 10_000})
	n.publishMany(name, 1, 10)
	n.publishMany(name+" stream", 3, 10_000)
	n.c.await("the short lifetimes end", func() bool { return n.length(name) == 0 && n.length(name+" stream") == 1 })
}

func TestInteropWrongClockExpiresNothingEarly(t *testing.T) {
	t.Parallel()
	const skew = 8 * 24 * time.Hour
	c, clocks := newCluster(t), map[*node]*brokertest.Clock{}
	for _, n := range c.nodes {
		clocks[n] = brokertest.NewClock(t)
		n.binary, n.prefix = clocks[n].Binary, []string{"env", clocks[n].Env}
	}
	nodes := c.start().healthy()
	leader, wrong := nodes[0], nodes[1]
	leader.declare("q", false, amqp.Table{"x-queue-type": "quorum", "x-message-ttl": int64(24 * time.Hour / time.Millisecond)})
	leader.declare("s", false, amqp.Table{"x-queue-type": "stream", "x-max-age": "7D", "x-stream-max-segment-size-bytes": 10_000})
	leader.publishMany("q", 50, 100)
	leader.publishMany("s", 50, 10_000)
	expectAll := func(n *node, step string, count int) {
		t.Helper()
		n.awaitExpiry(step)
		n.expectMessages("q", count)
		n.expectMessages("s", count)
	}

	clocks[leader].Set(skew)
	expectAll(leader, "the leader's clock steps forward", 50)
	clocks[leader].Set(-skew)
	leader.publishMany("q", 10, 100)
	leader.publishMany("s", 10, 10_000)
	clocks[leader].Set(0)
	expectAll(leader, "the leader's clock was behind", 60)

	clocks[wrong].Set(skew)
	if f := leader.awaitFinding("cluster-node-clock", api.Warning, wrong); !strings.Contains(f.Cause, "ahead") {
		t.Errorf("the finding is %+v", f)
	}
	if out := leader.run("cluster", "status"); !strings.Contains(out, "clock differs by 192h0m") {
		t.Errorf("cluster status prints:\n%s", out)
	}
	metrics := fetch(leader.address(leader.http), "/metrics")
	if want := `firemq_cluster_member_clock_offset_seconds{member="` + wrong.name + `"} 691`; !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}
	var refusal struct{ Reason string }
	if code := leader.api("POST", "/cluster/transfer", `{"node": "`+wrong.name+`"}`, &refusal); code != 400 || !strings.Contains(refusal.Reason, "clock") {
		t.Errorf("the transfer returns %d %q", code, refusal.Reason)
	}

	// Only the node with the wrong clock has the last message, so it wins the next election.
	nodes[2].kill()
	leader.publishMany("q", 1, 100)
	leader.kill()
	wrong.kill()
	wrong.start()
	nodes[2].start()
	c.await("the node leads", func() bool { return wrong.status().Leader == wrong.name })
	expectAll(wrong, "a failover without a majority of clocks", 60)
}
