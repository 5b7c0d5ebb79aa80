package broker

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/tier"
)

// keyEffect shows the effect of a key on the queue q: observe returns want with the key, and
// something else without it. A key without observe must be reported and documented as ignored.
type keyEffect struct {
	key     table.Field
	needs   []table.Field
	observe func(*testNode) string
	want    string
}

func keyEffects() []keyEffect {
	needs := func(f ...table.Field) []table.Field { return f }
	contents := func(n *testNode) string { n.put("q", "a b h"); n.elapse(10); return n.takeAll("q") }
	requeued := func(n *testNode) string { n.put("q", "a"); n.nackHead("q", true); return n.takeAll("q") }
	deadLetters := func(n *testNode) string { n.put("q", "a"); n.nackHead("q", false); return n.takeAll("other") }
	duplicates := func(n *testNode) string {
		for _, key := range []string{"a", "b", "a"} {
			n.publishKey("q", key, true, header(key), word("tenant", "t"))
			n.elapse(10)
		}
		return n.takeAll("q")
	}
	federated := func(n *testNode) (names string) {
		for _, f := range n.b.Federated() {
			names += f.Name + " from " + f.Value
		}
		return names
	}
	retries := func(n *testNode) string { return fmt.Sprint(n.retryDelays("q", n.rejectHead)) }
	offloading := func(n *testNode) string { return fmt.Sprint(n.stream("q").Stream().Settings().Offloading(nil)) }
	afterPause := func(n *testNode) string {
		n.put("q", "a b c")
		n.elapse(60_000)
		taken := 0
		for ok := true; ok; {
			ok, _ = n.ch.Get("q", false, func(*Delivery, int) { taken++ })
		}
		return fmt.Sprint(taken)
	}
	dedup := needs(enabled("x-message-deduplication"))
	return []keyEffect{
		{number("message-ttl", 10), nil, contents, ""},
		{number("max-length", 2), nil, func(n *testNode) string { n.put("q", "a b c"); return n.takeAll("q") }, "b c"},
		{number("max-length-bytes", 3), nil, func(n *testNode) string { n.put("q", "aa bb"); return n.takeAll("q") }, "bb"},
		{word("overflow", "reject-publish"), needs(number("x-max-length", 1)), contents, "a"},
		{number("max-priority", 9), nil, contents, "h a b"},
		{number("delivery-limit", 0), nil, requeued, ""},
		{word("delayed-retry-type", "disabled"), retryAfter("all", 10), retries, "[0 0 0]"},
		{number("delayed-retry-min", 5), retryAfter("all", 10), retries, "[5 5 5]"},
		{number("delayed-retry-max", 25), retryAfter("all", 10), retries, "[10 20 25]"},
		{word("delayed-retry-backoff", "exponential"), retryAfter("all", 10), retries, "[10 20 40]"},
		{number("delayed-retry-jitter", 50), retryAfter("all", 1_000_000), func(n *testNode) string {
			return fmt.Sprint(slices.Min(n.retryDelays("q", n.rejectHead)) < 1_000_000)
		}, "true"},
		{word("delayed-routing", "when-due"), nil, func(n *testNode) string {
			n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "q", Type: typeDelayed, Args: needs(word("x-delayed-type", "fanout"))}))
			n.putDelayed("q", "", "a")
			return fmt.Sprint(n.b.Held("/", "q").Messages)
		}, "1"},
		{word("dead-letter-exchange", "amq.fanout"), nil, deadLetters, "a"},
		{word("dead-letter-routing-key", "other"), needs(word("x-dead-letter-exchange", "")), deadLetters, "a"},
		{word("dead-letter-strategy", "at-least-once"), deadLetterTo("late", word("x-overflow", "reject-publish")), func(n *testNode) string {
			deadLetters(n)
			n.classic("late")
			n.elapse(1000)
			return n.takeAll("late")
		}, "a"},
		{noTrash, nil, func(n *testNode) string {
			deadLetters(n)
			return fmt.Sprint(n.trashedBodies(TrashFilter{Name: "q"}))
		}, "[]"},
		{number("keep-acknowledged", 1000), nil, func(n *testNode) string {
			contents(n)
			return fmt.Sprint(n.trashedBodies(TrashFilter{Name: "q"}))
		}, "[a b h]"},
		{enabled("deliver-early"), nil, deliveredBeforeFsync, "1"},
		{number("expires", 10), nil, func(n *testNode) string {
			n.elapse(10)
			_, exists := n.b.Queue("/", "q")
			return fmt.Sprint(exists)
		}, "false"},
		{enabled("single-active-consumer"), nil, func(n *testNode) string {
			n.consume(ConsumeArgs{Queue: "q", Tag: "first"})
			n.consume(ConsumeArgs{Queue: "q", Tag: "second"})
			n.put("q", "a b")
			return n.receive(2)[1].consumer
		}, "first"},
		{enabled("expire-anywhere"), nil, func(n *testNode) string {
			n.put("q", "a")
			n.ok(n.ch.Publish(&Publish{Msg: message.New(message.Attributes{Encoding: message.AMQP, Expiration: 10}, nil, []byte("q"), nil, 0)}))
			n.elapse(10)
			return fmt.Sprint(counts(n.b, "q").Ready)
		}, "1"},
		{number("consumer-timeout", 10), nil, func(n *testNode) string {
			n.put("q", "a")
			n.fetch("q")
			n.elapse(20)
			return fmt.Sprint(n.late())
		}, "1 10"},
		{number("delivery-rate", 1), nil, afterPause, "1"},
		{number("delivery-burst", 2), needs(number("x-delivery-rate", 1)), afterPause, "2"},
		{number("max-unacked", 2), nil, afterPause, "2"},
		{word("group-by", "routing-key"), nil, afterPause, "1"},
		{number("group-concurrency", 2), needs(word("x-group-by", "routing-key")), afterPause, "2"},
		{enabled("require-group-key"), needs(word("x-group-by", "header:customer")), afterPause, "0"},
		{enabled("message-deduplication"), nil, duplicates, "a b"},
		{number("cache-size", 1), dedup, duplicates, "a b a"},
		{number("cache-ttl", 15), dedup, duplicates, "a b a"},
		{word("deduplication-by", "tenant"), dedup, duplicates, "a"},
		{word("queue-type", "quorum"), nil, requeued, "a*1"},
		{word("alternate-exchange", "amq.fanout"), nil, func(n *testNode) string {
			n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "q", Type: "direct"}))
			n.publish("q", "", "a")
			return n.takeAll("other")
		}, "a"},
		{word("federation-upstream", "u"), nil, federated, "q from u"},
		{word("federation-upstream-set", "u"), nil, federated, "q from u"},
		{word("federation-upstream-pattern", "u"), nil, federated, "q from u"},
		{key: number("max-in-memory-length", 1)},
		{key: number("max-in-memory-bytes", 1)},
		{key: number("consumer-disconnected-timeout", 1)},
		{key: word("queue-mode", "lazy")},
		{key: number("queue-version", 2)},
		{key: word("queue-master-locator", "random")},
		{key: word("queue-leader-locator", "balanced")},
		{key: number("quorum-initial-group-size", 3)},
		{key: number("target-group-size", 3)},
		{word("max-age", "1s"), table.Table{streamType, segmentPerCommit}, func(n *testNode) string {
			n.putEach("q", "a b")
			n.clock.Add(2000)
			n.b.streams.Sweep()
			return n.replay("q")
		}, "b"},
		{number("retention-ms", 1000), table.Table{streamType}, func(n *testNode) string {
			n.putEach("q", "a b")
			n.clock.Add(2000)
			n.b.streams.Sweep()
			n.putEach("q", "c")
			return n.replay("q")
		}, "c"},
		{number("segment-ms", 1000), table.Table{streamType}, func(n *testNode) string {
			n.putEach("q", "a")
			n.clock.Add(2000)
			n.b.streams.Sweep()
			n.putEach("q", "b")
			return fmt.Sprint(counts(n.b, "q").Stream.Segments)
		}, "2"},
		{number("stream-max-segment-size-bytes", 1), table.Table{streamType}, func(n *testNode) string {
			n.putEach("q", "a b")
			return fmt.Sprint(counts(n.b, "q").Stream.Segments)
		}, "2"},
		{word("cleanup-policy", "compact"), table.Table{streamType, segmentPerCommit}, compactedOnce, "a2 - b1 c1"},
		{number("delete-retention-ms", 0), compactedStream, compactedOnce, "a2 b1 c1"},
		{number("min-compaction-lag-ms", 60_000), compactedStream, compactedOnce, "a1 a2 - b1 c1"},
		{number("max-compaction-lag-ms", 1), compactedStream, compactedTwice, "a2 - c1 b2 d1"},
		{word("min-cleanable-dirty-ratio", "0.01"), compactedStream, compactedTwice, "a2 - c1 b2 d1"},
		{number("local-retention-bytes", 0), table.Table{streamType}, offloading, "{true false 0 -1}"},
		{number("local-retention-ms", 5), table.Table{streamType}, offloading, "{true false -1 5}"},
		{key: number("stream-filter-size-bytes", 16)},
		{key: number("initial-cluster-size", 3)},
	}
}

func TestEveryAcceptedKeyHasAnEffectOrIsListedAsIgnored(t *testing.T) {
	tier.System(t)
	page, err := os.ReadFile("../docs/queues.md")
	if err != nil {
		t.Fatal(err)
	}
	_, documented, _ := strings.Cut(string(page), "## Ignored arguments")
	effects := keyEffects()
	arguments, policyKeys := policy.Keys()
	for _, name := range slices.Concat(arguments, policyKeys) {
		t.Run(name, func(t *testing.T) {
			bare, isArgument := strings.CutPrefix(name, "x-")
			i := slices.IndexFunc(effects, func(e keyEffect) bool { return e.key.Name == bare })
			if i < 0 {
				t.Fatal("the key is accepted, but keyEffects has no entry for it")
			}
			effect, tested := effects[i], 0
			argument := table.Field{Name: "x-" + bare, Value: effect.key.Value}
			for _, base := range []table.Table{effect.needs, append(slices.Clip(effect.needs), word("x-queue-type", "quorum"))} {
				withKey := append(slices.Clip(base), argument)
				_, conflict := base.Get(argument.Name)
				_, invalid := policy.Parse(withKey, policy.Properties{Durable: true}, "q")
				if conflict && isArgument || invalid != nil && (isArgument || effect.observe != nil) {
					continue // this queue type does not accept the key
				}
				tested++
				with, without := newTestNode(t).useTrash(TrashOptions{}), newTestNode(t).useTrash(TrashOptions{})
				with.b.streams.host.HasBucket = true
				without.classic("q", base...)
				var ignored []string
				if isArgument {
					with.classic("q", withKey...)
					q, _ := with.b.Queue("/", "q")
					ignored = q.Ignored()
				} else {
					with.classic("q", base...)
					p := policyOf(t, "p", "^q$", "all", 0, false, table.Table{effect.key})
					with.ok(with.b.PutPolicy(p))
					ignored = p.Ignored()
				}
				if (len(ignored) > 0) != (effect.observe == nil) {
					t.Fatalf("reported as ignored: %q", ignored)
				}
				if effect.observe == nil {
					if !strings.Contains(documented, bare+"`") {
						t.Error("docs/queues.md does not list the key as ignored")
					}
					continue
				}
				for _, n := range []*testNode{with, without} {
					n.classic("other")
					n.ok(n.BindQueue("other", "amq.fanout", "", nil))
				}
				if got, control := effect.observe(with), effect.observe(without); got != effect.want || control == got {
					t.Errorf("arguments %v: observed %q with the key and %q without, want %q with it", base, got, control, effect.want)
				}
			}
			if tested == 0 {
				t.Error("no queue type accepted the key")
			}
		})
	}
}
