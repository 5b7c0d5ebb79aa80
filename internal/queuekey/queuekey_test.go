package queuekey

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

func TestRowsAreComplete(t *testing.T) {
	for _, k := range All {
		kind := k.Value.Kind
		hasUsualReason := kind == Any || kind == Boolean || kind == Text || kind == Integer && k.Value.Min <= 1
		for problem, found := range map[string]bool{
			"repeats a name":                    Named(k.Name) != k || k.Kafka != "" && OfKafka(k.Kafka) != k,
			"needs either Help or Ignored":      (k.Help == "") == (k.Ignored == ""),
			"needs Argument or Policy":          k.Argument|k.Policy == 0,
			"needs Refusal":                     k.Argument != 0 && k.Check != Never && !hasUsualReason && k.Refusal == "",
			"needs both Policy and Noun":        (k.Policy == 0) != (k.Noun == ""),
			"needs Merge":                       k.Argument != 0 && k.Policy != 0 && k.Ignored == "" && k.Merge == 0,
			"needs Format":                      k.Argument != 0 && k.Policy != 0 && k.Check != Always && k.Format == 0,
			"needs Argument":                    k.Argument == 0 && (k.STOMP || k.Kafka != "" || k.Loss || k.UI != UI{}),
			"needs UI.Label":                    k.UI != UI{} && k.UI.Label == "",
			"has a type that forms cannot send": k.UI.Form != "" && kind == Boolean,
		} {
			if found {
				t.Errorf("%s %s", k.Name, problem)
			}
		}
	}
}

func TestPolicyFormat(t *testing.T) {
	for _, c := range []struct {
		definition       table.Table
		native, rabbitMQ int
	}{
		{table.Table{{Name: "max-length"}, {Name: "ha-mode"}, {Name: "local-retention-ms"}}, 0, 0},
		{table.Table{{Name: "delayed-retry-min"}}, dataformat.RabbitMQ43, 0},
		{table.Table{{Name: "retention-ms"}, {Name: "cleanup-policy"}}, dataformat.RabbitMQ43, dataformat.Cleanup},
	} {
		got := [2]int{PolicyFormat(c.definition, false), PolicyFormat(c.definition, true)}
		if got != [2]int{c.native, c.rabbitMQ} {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// Released brokers store an unknown argument without an effect, so applications may already use its
// name. Giving that name a meaning would fail or limit their queues.
func TestNoUnknownArgumentGetsAMeaning(t *testing.T) {
	released := strings.Fields(`
		cache-size cache-ttl cleanup-policy consumer-disconnected-timeout consumer-timeout dead-letter-exchange
		dead-letter-routing-key dead-letter-strategy deduplication-by delayed-retry-backoff delayed-retry-jitter
		delayed-retry-max delayed-retry-min delayed-retry-type delete-retention-ms delivery-burst delivery-limit delivery-rate
		expire-anywhere expires group-by group-concurrency initial-cluster-size kafka-compression-type
		kafka-max-decompressed-bytes kafka-max-message-bytes kafka-timestamp-after-max-ms kafka-timestamp-before-max-ms
		kafka-timestamp-type local-retention-bytes local-retention-ms max-age max-compaction-lag-ms max-in-memory-bytes
		max-in-memory-length max-length max-length-bytes max-priority max-unacked message-deduplication message-ttl
		min-cleanable-dirty-ratio min-compaction-lag-ms overflow queue-leader-locator queue-master-locator queue-mode
		queue-type queue-version quorum-initial-group-size retention-ms segment-ms single-active-consumer
		stream-filter-size-bytes stream-max-segment-size-bytes`)
	for _, k := range All {
		if k.Argument != 0 && !slices.Contains(released, k.Name) && !strings.HasPrefix(k.Name, "firemq-") {
			t.Errorf("%s is a new argument; name it x-firemq-%s, or use a policy key", k.ArgumentName(), k.Name)
		}
	}
}
