package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

func TestLocalRetentionIsRefusedOrReported(t *testing.T) {
	n, local := newTestNode(t), number("x-local-retention-ms", 5)
	declare := func(name string, args ...table.Field) *Error {
		_, e := n.DeclareQueue(&QueueDeclare{Name: name, Durable: true, Args: args})
		return e
	}
	put := func(name string, keys ...table.Field) *Error {
		return n.b.PutPolicy(policyOf(t, name, "^s$", "all", 0, false, append(keys, number("local-retention-bytes", 0))))
	}
	says := func(got any, want string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("got %v, want %q", got, want)
		}
	}
	n.b.streams.host.HasBucket = true
	says(declare("s", streamType, number(local.Name, -1)), "at least 0")
	says(declare("s", streamType, local, word("x-cleanup-policy", "compact")), "compacted")
	says(put("p", word("cleanup-policy", "compact,delete")), "compacted")
	n.b.opt.Offloading.MayOffload = func() error { return errors.New("an older node") }
	says(put("p"), "an older node")
	n.ok(declare("s", streamType, word(local.Name, "5"))) // as an earlier release stores it for a stream client
	n.b.opt.Offloading.MayOffload = nil
	n.ok(put("p"))
	eq(t, "ignored settings", n.stream("s").Ignored(), nil)

	n.commit()
	n.powerCut() // the next broker has no bucket
	says(n.b.Policy("/", "p", false).RabbitMQSemantics(), "false")
	says(n.stream("s").Ignored(), fmt.Sprintf("[x-local-retention-ms (%v) local-retention-bytes (%[1]v)]", policy.ErrNoBucket))
	n.ok(declare("s", streamType, local))
	n.ok(declare("s", streamType))
	n.ok(put("p", word("max-age", "7D")))
	n.ok(n.PlanAddKafkaPartitions(n.KafkaTopic("s"), 2).Run())
	says(declare("s", streamType, number(local.Name, 6)), "inequivalent")
	says(declare("new", streamType, local), "--bucket")
	says(put("new"), "--bucket")
	_, e := n.CreateSuperStream("x", []string{"x-0"}, []string{"0"}, map[string]string{"local-retention-ms": "5"})
	says(e, "--bucket")
	n.ok(declare("classic", local))
	classic, _ := n.b.Queue("/", "classic")
	says(classic.Ignored(), "applies only to streams")
}
