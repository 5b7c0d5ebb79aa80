package broker

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

func TestPreviewOfClosingAConnection(t *testing.T) {
	limit, quorum := number("x-max-length", 2), word("x-queue-type", "quorum")
	for name, c := range map[string]struct {
		q                     QueueDeclare
		guard                 TransferGuard
		lost, atRisk, guarded int
	}{
		"no limit":            {},
		"length":              {q: QueueDeclare{Args: table.Table{limit}}, lost: 8, guarded: 8},
		"guard off":           {q: QueueDeclare{Args: table.Table{limit}}, guard: GuardOff, lost: 8},
		"bytes":               {q: QueueDeclare{Args: table.Table{number("x-max-length-bytes", 3)}}, lost: 7, guarded: 7},
		"reject-publish":      {q: QueueDeclare{Args: table.Table{limit, word("x-overflow", "reject-publish")}}},
		"delivery limit":      {q: QueueDeclare{Args: table.Table{quorum, number("x-delivery-limit", 0)}}, lost: 10, guarded: 10},
		"dead letters":        {q: QueueDeclare{Args: deadLetterTo("wide", limit)}},
		"guard at each limit": {q: QueueDeclare{Args: deadLetterTo("wide", limit)}, guard: GuardLimits, guarded: 8},
		"full target":         {q: QueueDeclare{Args: deadLetterTo("narrow", limit)}, lost: 6, guarded: 6},
		"missing target":      {q: QueueDeclare{Args: deadLetterTo("missing", limit)}, lost: 8, guarded: 8},
		"auto-delete":         {q: QueueDeclare{AutoDelete: true}, lost: 10},
		"exclusive":           {q: QueueDeclare{Exclusive: true}, lost: 10},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.guard = c.guard
			n.rules.guardClosing = true
			n.restart()
			n.classic("wide")
			n.classic("narrow", limit)
			hung := connect(t, n.b)
			c.q.Name, c.q.Durable = "q", true
			hung.declare(c.q)
			for range 10 {
				n.put("q", "m")
				_, e := hung.ch.Get("q", false, func(*Delivery, int) {})
				n.ok(e)
				hung.end()
				n.elapse(0)
			}
			hung.consume(ConsumeArgs{Queue: "q"})
			hung.end()
			n.expectInventory("q", "10 unacknowledged")

			r := new(Review)
			if got := r.AddClosing(n.b, []ConnRef{{hung.Conn}}, nil); got != c.guarded {
				t.Errorf("the guard stops at %d messages, want %d", got, c.guarded)
			}
			n.expectLoss(r, c.lost, c.atRisk)
			hung.Close()
			n.expectTotal(10 - c.lost)
		})
	}
}

// holder returns a client that holds the next message of each queue.
func (n *testNode) holder(queues ...string) *client {
	c := connect(n.t, n.b)
	for _, queue := range queues {
		n.put(queue, "m")
		_, e := c.ch.Get(queue, false, func(*Delivery, int) {})
		n.ok(e)
		c.end()
	}
	return c
}

func TestClosingIsGuardedOnlyOnRequest(t *testing.T) {
	n := newTestNode(t)
	n.classic("q", number("x-max-length", 1))
	conns := []ConnRef{{n.holder("q", "q").Conn}}
	for _, c := range []struct {
		allowDrops *bool
		guarded    int
	}{{nil, 0}, {new(true), 0}, {new(false), 1}} {
		r := new(Review)
		if got := r.AddClosing(n.b, conns, c.allowDrops); got != c.guarded || r.Lost != 1 {
			t.Errorf("got %d guarded and %d lost, want %d and 1", got, r.Lost, c.guarded)
		}
	}
}

func TestExpiredDeliveriesNeverRefuseAClose(t *testing.T) {
	ttl := number("x-message-ttl", 500)
	for _, guard := range []TransferGuard{GuardLosses, GuardLimits} {
		for name, c := range map[string]struct {
			args table.Table
			lost int
		}{
			"no target":   {table.Table{ttl}, 2},
			"target":      {deadLetterTo("wide", ttl), 0},
			"full target": {deadLetterTo("narrow", ttl), 1},
		} {
			n := newTestNode(t)
			n.guard = guard
			n.restart()
			n.classic("wide")
			n.classic("narrow", number("x-max-length", 1))
			n.classic("q", c.args...)
			conns := []ConnRef{{n.holder("q", "q").Conn}}
			n.elapse(1000)

			r := &Review{MaxLost: new(0)}
			guarded := r.AddClosing(n.b, conns, new(false))
			if guarded != 0 || r.Exceeded() || r.Lost != c.lost {
				t.Errorf("%s, guard %d: got %d guarded and %+v, want only %d reported", name, guard, guarded, r, c.lost)
			}
		}
	}
}

func TestClosableOmitsOnlyTheCausesOfALoss(t *testing.T) {
	n := newTestNode(t)
	n.classic("full", number("x-max-length", 1))
	n.classic("wide")
	n.classic("brief", number("x-message-ttl", 500))
	n.declare(QueueDeclare{Name: "shared", AutoDelete: true, Args: table.Table{number("x-max-length", 1)}})
	clients := map[string]*client{
		"idle": n.holder(), "roomy": n.holder("wide"), "expired": n.holder("brief"), "replies": n.holder(),
		"owner": n.holder(), "stuck": n.holder("full", "full"), "partner": n.holder("shared", "shared"),
	}
	clients["replies"].declare(QueueDeclare{Name: "empty", Exclusive: true})
	clients["owner"].declare(QueueDeclare{Name: "own", Exclusive: true})
	n.put("own", "m")
	// The queue would be deleted with both consumers. It overflows if only the partner leaves.
	for _, name := range []string{"stuck", "partner"} {
		clients[name].consume(ConsumeArgs{Queue: "shared"})
		clients[name].end()
	}
	n.elapse(1000)
	var conns []ConnRef
	for _, c := range clients {
		conns = append(conns, ConnRef{c.Conn})
	}
	for _, c := range []struct {
		review     Review
		allowDrops bool
		want       string
	}{
		{Review{}, false, "expired idle owner replies roomy"},
		{Review{MaxLost: new(0)}, true, "expired idle replies roomy"},
	} {
		closable := c.review.closable(n.b, conns, &c.allowDrops)
		var names []string
		for _, name := range slices.Sorted(maps.Keys(clients)) {
			if slices.Contains(closable, ConnRef{clients[name].Conn}) {
				names = append(names, name)
			}
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func BenchmarkPreviewOfClosing(b *testing.B) {
	limit := func(n int64) table.Field { return number("x-max-length", n) }
	for _, c := range []struct {
		name        string
		held, ready int
		args        table.Table
	}{
		{"no limit", 100_000, 100_000, nil},
		{"room", 100_000, 100_000, table.Table{limit(200_000)}},
		{"drops", 100_000, 1000, table.Table{limit(1000)}},
		{"dead letters", 100_000, 1000, deadLetterTo("wide", limit(1000))},
		{"long queue", 100, 100_000, table.Table{limit(100_000)}},
	} {
		b.Run(c.name, func(b *testing.B) {
			broker := memoryBroker(b, Options{})
			hung := connect(b, broker)
			hung.declare(QueueDeclare{Name: "wide"})
			hung.declare(QueueDeclare{Name: "q", Args: c.args})
			for range c.held {
				hung.publish("", "q", "m")
				_, e := hung.ch.Get("q", false, func(*Delivery, int) {})
				hung.ok(e)
				hung.end()
			}
			for range c.ready {
				hung.publish("", "q", "m")
			}
			hung.end()
			for b.Loop() {
				new(Review).AddClosing(broker, []ConnRef{{hung.Conn}}, nil)
			}
		})
	}
}

// hold takes the next n messages of a queue without acknowledging them.
func (c *client) hold(queue string, n int) {
	for range n {
		_, e := c.ch.Get(queue, false, func(*Delivery, int) {})
		c.ok(e)
		c.end()
	}
}

// expectLossOfClosing closes the client, and compares the prediction with the trash of "q".
func (n *testNode) expectLossOfClosing(hung *client, lost, guarded int) {
	n.t.Helper()
	r := new(Review)
	got := r.AddClosing(n.b, []ConnRef{{hung.Conn}}, new(false))
	hung.Close()
	n.elapse(1000)
	if trashed := n.lostMessages([]string{"q"}); r.Lost != lost || trashed != lost || got != guarded {
		n.t.Errorf("predicted %d, trashed %d and guarded %d, want %d, %d and %d", r.Lost, trashed, got, lost, lost, guarded)
	}
}

// A quorum queue drops the first message that returns, which need not be its oldest.
func TestCloseReturnsToAQuorumQueueInDeliveryOrder(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q", word("x-queue-type", "quorum"), number("x-max-length-bytes", 10))
	n.put("q", "largest h h h")
	hung := connect(t, n.b)
	hung.hold("q", 4)
	n.put("q", "new")
	n.expectLossOfClosing(hung, 3, 3)
}

func TestExpiredDeliveriesPushOutOlderOnes(t *testing.T) {
	for name, c := range map[string]struct {
		expirations   []int64
		lost, guarded int
	}{
		"expired last":  {[]int64{-1, -1, 500, 500}, 4, 2},
		"expired first": {[]int64{500, 500, -1, -1}, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t).useTrash(TrashOptions{})
			n.classic("q", number("x-max-length", 4))
			for _, ms := range c.expirations {
				a := message.Attributes{Encoding: message.AMQP, Expiration: ms, Persistent: true}
				n.ok(n.ch.Publish(&Publish{Msg: message.New(a, nil, []byte("q"), nil, 0)}))
			}
			n.commit()
			hung := connect(t, n.b)
			hung.hold("q", 4)
			n.put("q", "new new")
			n.elapse(1000)
			n.expectLossOfClosing(hung, c.lost, c.guarded)
		})
	}
}

func TestDelayedRetriesOfAClosePushOutReadyMessages(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q", retryAfter("all", 500, word("x-queue-type", "quorum"), number("x-max-length-bytes", 7))...)
	n.put("q", "large")
	hung := connect(t, n.b)
	hung.hold("q", 1)
	n.put("q", "a b c d e")
	n.expectLossOfClosing(hung, 3, 3)
}

// The first dead letter uses up the sample, and the others have another route.
func TestCloseAssumesEveryRouteOfAnUnreadLetter(t *testing.T) {
	const lost = 8
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		n := newTestNode(t).useTrash(TrashOptions{})
		n.classic("wide")
		n.classic("narrow", number("x-max-length", 1), word("x-overflow", overflow))
		n.classic("q", number("x-max-length", 10), word("x-dead-letter-exchange", "amq.direct"))
		for _, key := range []string{"wide", "narrow"} {
			n.ok(n.BindQueue(key, "amq.direct", key, nil))
			n.ok(n.BindQueue("q", "amq.topic", key, nil))
		}
		a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true}
		n.ok(n.ch.Publish(&Publish{Msg: message.New(a, []byte("amq.topic"), []byte("wide"), nil, 1<<20)}))
		for range 9 {
			n.ok(n.ch.Publish(&Publish{Msg: message.New(a, []byte("amq.topic"), []byte("narrow"), nil, 1)}))
		}
		n.commit()
		hung := connect(t, n.b)
		hung.hold("q", 10)
		n.put("q", strings.Repeat("new ", 10))
		r := new(Review)
		guarded := r.AddClosing(n.b, []ConnRef{{hung.Conn}}, new(false))
		hung.Close()
		if trashed := n.lostMessages([]string{"q", "narrow"}); r.Lost != lost || guarded != lost || trashed != lost {
			t.Errorf("%s: predicted %d, guarded %d and trashed %d, want %d", overflow, r.Lost, guarded, trashed, lost)
		}
	}
}
