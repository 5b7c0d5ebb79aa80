package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/seeded"
)

var byCustomer = word("x-group-by", "header:customer")

// putKeyed publishes a persistent message for each word, with the first letter as its key.
func (n *testNode) putKeyed(queue, words string, headers ...table.Field) {
	for body := range strings.FieldsSeq(words) {
		n.withHeaders("", queue, body, append(table.Table{word("customer", body[:1])}, headers...), false)
	}
	n.commit()
}

// takeHeads gets every message that the queue allows, without settling any.
func (n *testNode) takeHeads(queue, want string) (tags []uint64) {
	n.t.Helper()
	var got []string
	for ok := true; ok; {
		var e *Error
		ok, e = n.ch.Get(queue, false, func(d *Delivery, _ int) {
			got, tags = append(got, string(d.Msg.Body())), append(tags, d.Tag)
		})
		n.ok(e)
	}
	n.end()
	if strings.Join(got, " ") != want {
		n.t.Fatalf("queue %s delivers %v, want %q", queue, got, want)
	}
	return tags
}

func (n *testNode) queueNamed(name string) *Queue {
	q, _ := n.b.Queue("/", name)
	return q
}

func (n *testNode) ackAll(tags ...uint64) {
	for _, tag := range tags {
		n.ok(n.ch.Ack(tag, false))
	}
	n.commit()
}

func TestGroupsKeepTheirOrderAcrossRestarts(t *testing.T) {
	for _, queueType := range []string{"classic", "quorum"} {
		eachRestart(t, func(n *testNode, restart func()) {
			n.classic("q", byCustomer, word("x-queue-type", queueType), word("x-delayed-retry-type", "failed"), number("x-delayed-retry-min", 5000))
			n.putKeyed("q", "c1", number("x-delay", 1000))
			n.putKeyed("q", "a1 a2 b1 b2")
			n.elapse(1000)
			n.putKeyed("q", "c2")
			tags := n.takeHeads("q", "a1 b1 c1")
			n.ok(n.ch.Reject(tags[0], true))
			n.ok(n.ch.Nack(tags[2], true, true)) // no failure, unlike a closed channel
			n.commit()
			restart()
			n.ackAll(n.takeHeads("q", "b1 c1")...) // the retry keeps its slot
			n.takeHeads("q", "b2 c2")
			n.elapse(5000)
			n.ackAll(n.takeHeads("q", "a1")...)
			n.takeHeads("q", "a2")
		})
	}
}

// A retry resets the place at which a delayed message has joined its group, and the next requeue forgets
// the retry. Compaction keeps only that last state.
func TestRequeuedRetryOfADelayedMessageStaysAtItsHead(t *testing.T) {
	for _, queueType := range []string{"classic", "quorum"} {
		t.Run(queueType, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("q", byCustomer, word("x-queue-type", queueType), word("x-delayed-retry-type", "failed"), number("x-delayed-retry-min", 500))
			n.save()
			n.putKeyed("q", "a1 a2", number("x-delay", 100))
			n.elapse(100)
			n.ok(n.ch.Reject(n.takeHeads("q", "a1")[0], true))
			n.elapse(500)
			n.ok(n.ch.Nack(n.takeHeads("q", "a1")[0], false, true)) // no failure, so no delay
			n.churnWithGaps()
			n.powerCut()
			n.elapse(500)
			n.ackAll(n.takeHeads("q", "a1")...)
			n.takeHeads("q", "a2")
		})
	}
}

func TestGroupKeys(t *testing.T) {
	n := newTestNode(t)
	group := func(source, routingKey string, headers ...table.Field) uint64 {
		a := message.Attributes{Encoding: message.AMQP, HasHeaders: len(headers) > 0}
		return n.begin().groupOf(source, &a, []byte(routingKey), table.Append(nil, headers)).group
	}
	const stored = 0x6de6f5d076d742b9 // checkpoints have this number for the key 42
	for i, got := range []uint64{
		group("routing-key", "42"), group("header:k", "", word("k", "42")), group("header:k", "", number("k", 42)),
		group("group-id", "", word("JMSXGroupID", "42")),
	} {
		if got != stored {
			t.Errorf("source %d gives the group %#x", i, got)
		}
	}
	if group("header:k", "42", word("other", "42")) != queue.NoKey || group("header:k", "", word("k", "")) != queue.NoKey {
		t.Error("a message without a key has a group")
	}
}

func TestWorkQueueRefusals(t *testing.T) {
	n := newTestNode(t)
	for want, args := range map[string]table.Table{
		"priorities would reorder":   {byCustomer, number("x-max-priority", 5)},
		"reads a stream by itself":   {number("x-delivery-rate", 1), word("x-queue-type", "stream")},
		"requires x-group-by":        {number("x-group-concurrency", 2)},
		"must be header:NAME":        {word("x-group-by", "header:")},
		"deliveries per second":      {word("x-delivery-rate", "NaN")},
		"'x-max-unacked' for queue ": {number("x-max-unacked", 0)},
	} {
		if _, e := n.DeclareQueue(&QueueDeclare{Name: "q", Durable: true, Args: args}); e == nil || !strings.Contains(e.Text, want) {
			t.Errorf("%v: got %v, want %q", args, e, want)
		}
	}
	n.classic("q", byCustomer)
	_, consumeError := n.ch.Consume(&ConsumeArgs{Queue: "q", NoAck: true})
	_, getError := n.ch.Get("q", true, nil)
	for _, e := range []*Error{consumeError, getError} {
		if e == nil || !strings.Contains(e.Text, "need acknowledgements") {
			t.Errorf("without acks: %v", e)
		}
	}
}

func TestLimitsOfGroupsRefuseOnlyPublishers(t *testing.T) {
	n := newTestNode(t)
	n.classic("q", byCustomer)
	n.classic("source", deadLetterTo("q", number("x-message-ttl", 0))...)
	n.ch.Confirms()
	n.b.budget.SetObjects(1<<30, 2*2*queue.GroupMemory, 0)
	n.withHeaders("", "q", "x", table.Table{word("customer", strings.Repeat("x", maxGroupKey+1))}, false)
	n.putKeyed("q", "a1 b1 c1 a2")
	n.putKeyed("source", "d1")
	n.elapse(1)
	events := strings.Join(n.sink.events, "\n")
	if !strings.Contains(events, "nack 1 the message's group key exceeds") || !strings.Contains(events, "nack 4 queue 'q' in vhost '/' has reached its limit of 2") {
		t.Error(events)
	}
	n.takeHeads("q", "a1 b1 d1")
	n.expectCounts("q", 1, 0)
}

func TestArgumentOfAnEarlierReleaseMakesNoGroups(t *testing.T) {
	n := newTestNode(t)
	n.stop()
	n.saved.Queues = []QueueDef{{VHost: "/", Name: "q", ID: 1, Args: table.Table{byCustomer}}}
	n.start()
	n.restart()
	n.putKeyed("q", "a1 a2")
	n.expect("q", "a1 a2")
	if ignored := n.queueNamed("q").Ignored(); len(ignored) != 1 || !strings.Contains(ignored[0], "earlier release") {
		t.Error(ignored)
	}
}

func TestGroupsNeedTheirFormat(t *testing.T) {
	n := newTestNode(t)
	var raised []bool
	n.b.opt.EnableWorkQueues = func(groups bool) error {
		raised = append(raised, groups)
		return errors.New("a node is old")
	}
	n.format.Store(14)
	n.classic("plain")
	n.declare(QueueDeclare{Name: "transient", Args: table.Table{byCustomer}})
	_, groups := n.DeclareQueue(&QueueDeclare{Name: "q", Durable: true, Args: table.Table{byCustomer}})
	_, rate := n.DeclareQueue(&QueueDeclare{Name: "q", Durable: true, Args: table.Table{number("x-delivery-rate", 1)}})
	policy := n.policyUpdate("plain", number("max-unacked", 1)).Run(nil)
	if groups == nil || rate == nil || policy == nil || fmt.Sprint(raised) != "[true false false]" {
		t.Errorf("errors %v, %v and %v after %v", groups, rate, policy, raised)
	}
}

func TestDeliveryRateFollowsThePolicy(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("q")
		n.ok(n.policyUpdate("q", word("delivery-rate", "0.5"), number("delivery-burst", 2)).Run(nil))
		n.put("q", "a b c d e")
		n.elapse(60_000)
		restart() // it gives no new burst
		n.consume(ConsumeArgs{Queue: "q", NoAck: true})
		for _, step := range []struct {
			ms   int64
			want string
		}{{0, ""}, {1999, ""}, {1, "a"}, {2000, "b"}} {
			n.elapse(step.ms)
			if got := strings.Join(n.sink.bodies(), " "); got != step.want {
				n.t.Fatalf("delivered %q, want %q", got, step.want)
			}
		}
		n.ok(n.b.DeletePolicy("/", "p", false))
		n.receive(3)
	})
}

// The ack of a2 on another connection must not reach the journal before the removal of a1.
func TestSlotIsFreeOnlyAfterTheRemovalIsAppended(t *testing.T) {
	for _, settle := range []func(*testNode, uint64) *Error{
		func(n *testNode, tag uint64) *Error { return n.ch.Ack(tag, false) },
		func(n *testNode, tag uint64) *Error { return n.ch.Reject(tag, false) },
	} {
		n := newTestNode(t)
		n.classic("q", byCustomer)
		n.putKeyed("q", "a1 a2")
		n.ok(settle(n, n.takeHeads("q", "a1")[0]))
		n.ok(n.ch.Settle())
		other := &testNode{client: connect(t, n.b)}
		other.takeHeads("q", "")
		n.takeHeads("q", "a2") // its own get must not find the queue empty
	}
}

// A power cut can repeat a suffix of each key's messages, but no message may overtake an older one.
func TestSimulationOfGroupsWithCrashes(t *testing.T) {
	seeded.Each(t, 4, 60, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t)
		n.classic("q", byCustomer, word("x-queue-type", []string{"classic", "quorum"}[seed%2]), number("x-delivery-limit", -1),
			word("x-delayed-retry-type", "failed"), number("x-delayed-retry-min", 500))
		n.save()
		published, next := map[byte]int{}, map[byte]int{} // by key
		mayRepeat := map[byte]bool{}
		var held []delivered
		collect := func() {
			for ok := true; ok; {
				var e *Error
				ok, e = n.ch.Get("q", false, func(d *Delivery, _ int) { held = append(held, delivered{tag: d.Tag, body: string(d.Msg.Body())}) })
				n.ok(e)
				if !ok {
					break
				}
				var key byte
				var number int
				fmt.Sscanf(held[len(held)-1].body, "%c%d", &key, &number)
				inProgress := slices.IndexFunc(held, func(d delivered) bool { return d.body[0] == key }) < len(held)-1
				if inProgress || number > next[key] || number < next[key] && !mayRepeat[key] {
					t.Fatalf("got %c%d, want number %d, with %v in progress", key, number, next[key], held)
				}
				next[key], mayRepeat[key] = number, false
			}
			n.end()
		}
		ack := func(d delivered) {
			n.ok(n.ch.Ack(d.tag, false))
			next[d.body[0]]++
		}
		for range 60 {
			switch step := random.IntN(14); step {
			case 0, 1, 2:
				var words []string
				for range random.IntN(100) {
					key := 'a' + byte(random.IntN(1+random.IntN(12)))
					words = append(words, fmt.Sprintf("%c%d", key, published[key]))
					published[key]++
				}
				if step > 0 {
					n.putKeyed("q", strings.Join(words, " "))
					break
				}
				n.putKeyed("q", strings.Join(words, " "), number("x-delay", 100))
				n.elapse(100)
				n.commit()
			case 3:
				n.checkpoint()
			case 4:
				[]func(){n.churnWithGaps, n.restart, func() { n.elapse(500) }}[random.IntN(3)]()
				n.ok(n.ch.Recover())
				held = nil
			case 5:
				n.powerCut()
				held = nil
				for key := range published {
					mayRepeat[key] = true
				}
			default:
				for _, d := range held {
					switch random.IntN(8) {
					case 0:
						n.ok(n.ch.Reject(d.tag, true))
					case 1:
						n.ok(n.ch.Nack(d.tag, false, true))
					default:
						ack(d)
					}
				}
				held = nil
			}
			n.end()
			collect()
		}
		for n.queueNamed("q").Contents().Messages.Total() > 0 {
			for _, d := range held {
				ack(d)
			}
			held = nil
			n.elapse(500)
			collect()
		}
		if fmt.Sprint(next) != fmt.Sprint(published) {
			t.Errorf("processed %v of %v", next, published)
		}
	})
}
