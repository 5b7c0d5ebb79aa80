package broker

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// putTransient enqueues messages that stay in memory, and leaves the turn open.
func (c *client) putTransient(queue, words string) {
	for body := range strings.FieldsSeq(words) {
		m := message.New(message.Attributes{Encoding: message.AMQP, Expiration: -1}, nil, []byte(queue), nil, len(body))
		copy(m.Body(), body)
		c.ok(c.ch.Publish(&Publish{Msg: m}))
	}
	c.ok(c.ch.Flush())
}

// settleHead nacks the head of a queue, and leaves the turn open.
func (c *client) settleHead(queue string, requeue bool) {
	var tag uint64
	_, e := c.ch.Get(queue, false, func(d *Delivery, _ int) { tag = d.Tag })
	c.ok(e)
	c.ok(c.ch.Nack(tag, false, requeue))
	c.ok(c.ch.Flush())
}

func numbers(from, to int) string {
	var words []string
	for i := from; i < to; i++ {
		words = append(words, strconv.Itoa(i))
	}
	return strings.Join(words, " ")
}

// awaitReady advances the clock in short steps until a queue has that many messages.
func (n *testNode) awaitReady(queue string, count int) {
	n.t.Helper()
	must.Eventually(n.t, "the dead letters", func() bool {
		n.elapse(100)
		return counts(n.b, queue).Ready == count
	})
}

// Two connections each remove a message, and the second one ends its turn first.
func TestLaterTurnDoesNotOvertakeADeadLetter(t *testing.T) {
	reject := func(c *client) { c.settleHead("q", false) }
	requeue := func(c *client) { c.settleHead("q", true) }
	publish := func(body string) func(*client) {
		return func(c *client) { c.putTransient("q", body) }
	}
	refuses := []table.Field{number("x-max-length", 0), word("x-overflow", "reject-publish-dlx")}
	oneAttempt := []table.Field{word("x-queue-type", "quorum"), number("x-delivery-limit", 0)}
	for name, c := range map[string]struct {
		args          []table.Field
		has           string
		first, second func(*client)
	}{
		"rejected":            {nil, "a b", reject, reject},
		"displaced":           {[]table.Field{number("x-max-length", 2)}, "a b", publish("x"), publish("y")},
		"expired on arrival":  {[]table.Field{number("x-message-ttl", 0)}, "", publish("a"), publish("b")},
		"refused":             {refuses, "", publish("a"), publish("b")},
		"delivery limit":      {oneAttempt, "a b", requeue, requeue},
		"rejected, displaced": {[]table.Field{number("x-max-length", 2)}, "a b", reject, publish("x y")},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("dead")
			n.classic("q", deadLetterTo("dead", c.args...)...)
			n.putTransient("q", c.has)
			n.commit()
			other := connect(t, n.b)
			c.first(n.client)
			c.second(other)
			other.end()
			if got := counts(n.b, "dead").Ready; got != 2 {
				t.Errorf("the target has %d messages at the end of the second turn, want 2", got)
			}
			n.end()
			n.expect("dead", "a b")
		})
	}
}

func TestExpiryAtAGetDoesNotOvertakeTheTimer(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.classic("q", deadLetterTo("dead", number("x-message-ttl", 100))...)
	n.b.timers.stop()
	defer n.b.timers.start()
	for _, body := range []string{"a", "b"} {
		n.putTransient("q", body)
		n.end()
		n.clock.Add(60)
	}
	q, _ := n.b.Queue("/", "q")
	timer := n.b.newTurn()
	q.expire(timer)
	n.clock.Add(60)
	n.expect("q", "")
	timer.free()
	n.expect("dead", "a b")
}

func TestOneBatchDeadLettersInTheOrderOfItsSettlements(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.quorum("q", deadLetterTo("dead", number("x-delivery-limit", 0))...)
	n.put("q", "a b")
	n.consume(ConsumeArgs{Queue: "q"})
	n.receive(2)
	n.ok(n.ch.Nack(1, false, true))
	n.ok(n.ch.Nack(2, false, false))
	n.end()
	n.expect("dead", "a b")
}

func TestRefusedPublishWaitsForAnEarlierRead(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.classic("q", deadLetterTo("dead", number("x-max-length", 1), word("x-overflow", "reject-publish-dlx"))...)
	n.put("q", "a")
	_, tag, _ := n.fetch("q")
	n.put("q", "stays")
	n.b.pager.pass()
	hanging, resume := n.hangNextRead()
	n.ok(n.ch.Nack(tag, false, false))
	n.endTurn()
	<-hanging
	n.putTransient("q", "b")
	n.endTurn()
	resume()
	n.end()
	n.expect("dead", "a b")
}

func TestRefusedPublishesKeepTheirOrderWithoutDiskSpace(t *testing.T) {
	s := newSpaceBroker(t, memDisk(), Snapshot{})
	target := s.bind("target", "quorum")
	s.declare(QueueDeclare{Name: "source", Args: table.Table{
		word("x-dead-letter-exchange", "x"), number("x-max-length", 0), word("x-overflow", "reject-publish-dlx"),
	}})
	s.setFree(10_000)
	bodies := []string{strings.Repeat("l", 20_000), "small"}
	s.putTransient("source", strings.Join(bodies, " "))
	s.end()
	s.setFree(ample)
	must.Eventually(t, "both dead letters", func() bool { return readyAndRetained(target)[0] == 2 })
	for _, want := range bodies {
		if got, _ := s.get("target"); got != want {
			t.Fatalf("got %.5q, want %.5q", got, want)
		}
	}
}

// Another connection must neither forward the dead letter of an open commit nor overtake it.
func TestDeadLetterWaitsForItsTransaction(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.classic("q", deadLetterTo("dead", number("x-max-length", 1))...)
	n.classic("gate")
	n.putTransient("q", "a")
	n.end()
	committer := connect(t, n.b)
	committer.ok(committer.ch.TxSelect())
	committer.putTransient("q", "b")
	committer.putTransient("gate", "x")
	q, _ := n.b.Queue("/", "q")
	gate, _ := n.b.Queue("/", "gate")
	gate.mu.Lock()
	committed := make(chan *Error)
	go func() { committed <- committer.ch.TxCommit() }()
	must.Eventually(t, "the first publish of the commit", func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.limbo == 1
	})
	n.putTransient("q", "c")
	n.endTurn()
	early := counts(n.b, "dead").Ready
	gate.mu.Unlock()
	n.ok(<-committed)
	committer.end()
	if early != 0 {
		t.Errorf("%d dead letters have preceded the transaction's record", early)
	}
	n.expect("dead", "a b")
}

func TestDeadLettersKeepTheirOrderBehindAFullTarget(t *testing.T) {
	const count, room = 2*deadLetterRetryBatch + 100, 300
	for name, between := range map[string]func(*testNode){
		"running":    func(*testNode) {},
		"clean stop": (*testNode).restart,
		"crash":      (*testNode).crash,
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("dead", number("x-max-length", room), word("x-overflow", "reject-publish"))
			n.quorum("q", atLeastOnceTo("dead", number("x-message-ttl", 0))...)
			n.put("q", numbers(0, count))
			for range 5 { // some of these retries are laps
				n.elapse(deadLetterRetryMillis)
				n.b.upkeep.work()
			}
			between(n)
			var got []string
			next := count
			must.Eventually(t, "all dead letters", func() bool {
				got = append(got, strings.Fields(strings.ReplaceAll(n.takeAll("dead"), "*", ""))...)
				if next < count+5 { // it finds room in the target
					n.put("q", strconv.Itoa(next))
					next++
				}
				n.elapse(deadLetterRetryMillis)
				return len(got) >= count+5
			})
			for i, body := range got {
				if body != strconv.Itoa(i) {
					t.Fatalf("dead letter %d is %s", i, body)
				}
			}
		})
	}
}

func TestNewTargetReceivesRetainedDeadLettersFirst(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", atLeastOnceTo("dead")...)
	n.put("q", "a b")
	n.nackHead("q", false)
	n.classic("dead")
	n.nackHead("q", false)
	n.awaitReady("dead", 2)
	n.expect("dead", "a b")
}

// More than a batch of dead letters waits for "full", and others for a binding that never comes.
func TestBlockedTargetDoesNotBlockOthers(t *testing.T) {
	n := newTestNode(t)
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "in", Type: "fanout", Durable: true}))
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "out", Type: "direct", Durable: true}))
	n.quorum("q", word("x-dead-letter-exchange", "out"), word("x-dead-letter-strategy", "at-least-once"),
		word("x-overflow", "reject-publish"), number("x-message-ttl", 0))
	n.ok(n.BindQueue("q", "in", "", nil))
	for name, limit := range map[string]int64{"full": 0, "slow": 1, "open": 10} {
		n.classic(name, number("x-max-length", limit), word("x-overflow", "reject-publish"))
		n.ok(n.BindQueue(name, "out", name, nil))
	}
	for range deadLetterRetryBatch {
		n.publish("in", "full", "m")
		n.publish("in", "unbound", "m")
	}
	for _, body := range []string{"a", "b", "c"} {
		n.publish("in", "slow", body)
		n.publish("in", "open", body)
	}
	n.awaitReady("open", 3)
	n.expect("open", "a b c")
	for _, want := range []string{"a", "b", "c"} {
		n.awaitReady("slow", 1)
		n.b.timers.stop() // a retry would refill the queue
		n.b.upkeep.work()
		n.b.reader.Wait()
		n.expect("slow", want)
		n.b.timers.start()
	}
}

// A restore writes one atomic record, as a transaction does.
func TestDeadLettersContinueAfterARestoreHasCausedSome(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("dead")
	n.classic("q", deadLetterTo("dead", number("x-max-length", 1))...)
	n.put("q", "a")
	n.purgeAll("q")
	n.put("q", "b")
	n.restoreMessages(TrashFilter{Name: "q"}, Transfer{AllowDrops: true})
	n.put("q", "c")
	n.awaitReady("dead", 2)
	n.expect("dead", "b a")
}

// declareRetainer makes the queue "q" dead-letter every message of the exchange "in" to the topic
// exchange "out". Each target is bound with its name, and refuses messages at its limit.
func (n *testNode) declareRetainer(limits map[string]table.Field) {
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "in", Type: "fanout", Durable: true}))
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "out", Type: "topic", Durable: true}))
	n.quorum("q", word("x-dead-letter-exchange", "out"), word("x-dead-letter-strategy", "at-least-once"),
		word("x-overflow", "reject-publish"), number("x-message-ttl", 0))
	n.ok(n.BindQueue("q", "in", "", nil))
	for name, limit := range limits {
		n.classic(name, limit, word("x-overflow", "reject-publish"))
		n.ok(n.BindQueue(name, "out", name, nil))
	}
}

// send publishes to the exchange "in", and returns when "q" has forwarded or retained the messages.
func (n *testNode) send(key, words string) {
	for body := range strings.FieldsSeq(words) {
		n.publish("in", key, body)
	}
	n.commit()
	n.b.upkeep.work()
	n.b.reader.Wait()
}

func TestLetterThatNeverFitsDoesNotBlockItsTarget(t *testing.T) {
	n := newTestNode(t)
	n.declareRetainer(map[string]table.Field{"small": number("x-max-length-bytes", 10)})
	n.send("small", "much-too-large a b")
	n.expect("small", "a b")
}

func TestFullTargetDoesNotBlockThoseThatShareAnAuditQueue(t *testing.T) {
	n := newTestNode(t)
	n.declareRetainer(map[string]table.Field{"full": number("x-max-length", 0), "open": number("x-max-length", 10)})
	n.classic("audit")
	n.ok(n.BindQueue("audit", "out", "#", nil))
	n.send("full", "a")
	n.send("open", "b")
	n.expect("open", "b")
}

func TestNewBindingDelaysOnlyItsOwnQueue(t *testing.T) {
	n := newTestNode(t)
	n.declareRetainer(map[string]table.Field{"open": number("x-max-length", 10)})
	n.send("late", "a")
	n.classic("late")
	n.ok(n.BindQueue("late", "out", "late", nil))
	n.send("open", "b")
	n.expect("open", "b")
	n.send("late", "c")
	n.awaitReady("late", 2)
	n.expect("late", "a c")
}

// slowDownRetries stops the timers after enough retries for the longest delay and for a lap.
func (n *testNode) slowDownRetries() {
	n.b.timers.stop()
	for range 10 {
		n.clock.Add(deadLetterRetryMillis)
		n.b.timers.fire()
		n.b.upkeep.work()
		n.b.reader.Wait()
	}
}

func TestNewTargetReceivesALongListFirst(t *testing.T) {
	const count = 2 * deadLetterRetryBatch
	n := newTestNode(t)
	n.declareRetainer(nil)
	n.send("late", numbers(0, count))
	n.slowDownRetries()
	n.classic("late")
	n.ok(n.BindQueue("late", "out", "late", nil))
	n.send("late", strconv.Itoa(count))
	n.b.timers.start()
	n.awaitReady("late", count+1)
	n.expect("late", numbers(0, count+1))
}

// Only a lap reaches the letter that "brief" has refused, and laps over a long list are rare.
func TestBriefOverflowBehindAStuckBatchDoesNotStopItsTarget(t *testing.T) {
	n := newTestNode(t)
	n.declareRetainer(map[string]table.Field{"full": number("x-max-length", 0), "brief": number("x-max-length", 1)})
	n.send("full", numbers(0, 8*deadLetterRetryBatch))
	n.slowDownRetries()
	defer n.b.timers.start()
	n.send("brief", "a refused")
	n.expect("brief", "a")
	n.send("brief", "b")
	n.expect("brief", "b")
}

func TestHeldMessagesKeepTheirOrderBehindAFullQueue(t *testing.T) {
	n := newTestNode(t)
	n.declareDelayed(word("x-delayed-routing", "when-due"))
	n.classic("q", number("x-max-length", 1), word("x-overflow", "reject-publish"))
	n.ok(n.BindQueue("q", "later", "", nil))
	n.put("q", "first")
	n.b.timers.stop()
	defer n.b.timers.start()
	holder := func(body string) {
		n.putDelayed("later", "", body)
		n.clock.Add(3_600_000)
		turn := n.b.newTurn()
		n.b.hiddenQueue(n.vhost, holderPrefix+"later").expire(turn)
		turn.free()
		n.end()
	}
	holder("a")
	n.expect("q", "first")
	holder("b")
	n.b.timers.fire()
	n.clock.Add(deadLetterRetryMillis)
	n.b.timers.fire()
	n.end()
	n.expect("q", "a")
}

// Connections push messages around a cycle of full queues at the same time.
func TestConcurrentDeadLettersInACycle(t *testing.T) {
	const publishers, each = 4, 3000
	b := memoryBroker(t, Options{})
	c := connect(t, b)
	c.declare(QueueDeclare{Name: "log"})
	for from, to := range map[string]string{"a": "b", "b": "a"} {
		c.ok(c.DeclareExchange(&ExchangeDeclare{Name: from, Type: "fanout"}))
		c.declare(QueueDeclare{Name: to, Args: table.Table{number("x-max-length", 3), word("x-dead-letter-exchange", to)}})
		c.ok(c.BindQueue(to, from, "", nil))
	}
	c.ok(c.BindQueue("log", "b", "", nil))
	var running sync.WaitGroup
	for p := range publishers {
		publisher := connect(t, b)
		running.Go(func() {
			for i := range each {
				publisher.putTransient([]string{"a", "b"}[p%2], fmt.Sprint(p, "-", i))
				if i%7 == 0 {
					publisher.endTurn()
				}
			}
			publisher.endTurn()
		})
	}
	running.Wait()
	b.upkeep.work()
	var next [publishers]int
	total := counts(b, "log").Ready
	for range total {
		body, _ := c.get("log")
		var p, i int
		must.Get(fmt.Sscanf(body, "%d-%d", &p, &i))(t)
		if i != next[p] {
			t.Fatalf("message %d of publisher %d comes in place of %d", i, p, next[p])
		}
		next[p]++
	}
	if total < publishers*each-6 {
		t.Errorf("%d of %d messages have left the queue b", total, publishers*each)
	}
}

// BenchmarkDeadLetter is the broker's share of one message that pushes another out of a full queue.
// The target drops its own head. With "dropped" there is no target.
func BenchmarkDeadLetter(b *testing.B) {
	for _, c := range []struct {
		name             string
		args             []table.Field
		queues, turnSize int
	}{
		{"dropped", nil, 1, 200},
		{"forwarded", deadLetterTo("dead"), 1, 200},
		{"forwarded-singly", deadLetterTo("dead"), 1, 1},
		{"forwarded-from-100", deadLetterTo("dead"), 100, 200},
	} {
		b.Run(c.name, func(b *testing.B) {
			publisher := connect(b, memoryBroker(b, Options{}))
			limit := number("x-max-length", 10)
			publisher.declare(QueueDeclare{Name: "dead", Args: table.Table{limit}})
			var keys [][]byte
			for i := range c.queues {
				name := publisher.declare(QueueDeclare{Name: fmt.Sprint("q", i), Args: append(table.Table{limit}, c.args...)})
				keys = append(keys, []byte(name))
			}
			b.ReportAllocs()
			for i := 1; b.Loop(); i++ {
				m := message.New(message.Attributes{Encoding: message.AMQP, Expiration: -1}, nil, keys[i%len(keys)], nil, 256)
				e := publisher.ch.Publish(&Publish{Msg: m})
				if e != nil {
					b.Fatal(e.Text)
				}
				if i%c.turnSize == 0 {
					publisher.EndTurn()
				}
			}
			publisher.end()
		})
	}
}
