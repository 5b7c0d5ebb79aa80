//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// history runs numbered publishes through every node and records what the clients observe. Each
// message goes to the queue "work", which is consumed meanwhile, and to "log", which is read at the
// end. A number is never sent twice.
type history struct {
	c       *cluster
	ctx     context.Context // ends the clients
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex
	sent        map[int]int // messages by publisher
	confirmed   map[messageID]bool
	consumed    []delivery
	lastConfirm time.Time
	longestGap  time.Duration
}

type messageID struct{ publisher, number int }

type delivery struct {
	messageID
	redelivered bool
}

const (
	batchSize   = 4
	txPublisher = -1 // commits each batch as a transaction
)

func (id messageID) body() []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d %d ", id.publisher, id.number), 1+id.number%50)
}

func (h *history) parse(body []byte) (id messageID) {
	if fmt.Sscan(string(body), &id.publisher, &id.number); !bytes.Equal(body, id.body()) {
		h.c.t.Errorf("damaged body %q", body)
	}
	return id
}

func (c *cluster) record() *history {
	c.nodes[0].retry(func(ch *amqp.Channel) error {
		ch.QueueDeclare("log", true, false, false, false, nil)
		ch.QueueDeclare("work", true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": -1})
		return errors.Join(ch.QueueBind("log", "", "amq.fanout", false, nil), ch.QueueBind("work", "", "amq.fanout", false, nil))
	})
	ctx, cancel := context.WithCancel(context.Background())
	h := &history{c: c, ctx: ctx, cancel: cancel, sent: map[int]int{}, confirmed: map[messageID]bool{}, lastConfirm: time.Now()}
	c.t.Cleanup(h.stop)
	for i, n := range c.nodes {
		h.run([]*node{n}, func(ch *amqp.Channel) error { return h.publish(ch, i) })
	}
	h.run(c.nodes, func(ch *amqp.Channel) error { return h.publish(ch, txPublisher) })
	h.run(c.nodes, h.consume)
	h.progress()
	return h
}

// run keeps an AMQP client running, which connects to the nodes in turn.
func (h *history) run(nodes []*node, f func(*amqp.Channel) error) {
	h.repeat(nodes, func(n *node) { withChannel(h.ctx, n.url(), f) })
}

// repeat calls f for the nodes in turn, until stop.
func (h *history) repeat(nodes []*node, f func(*node)) {
	nodes = slices.Clone(nodes)
	h.running.Go(func() {
		for i, ticker := 0, time.NewTicker(50*time.Millisecond); h.ctx.Err() == nil; i++ {
			f(nodes[i%len(nodes)])
			<-ticker.C
		}
	})
}

func (h *history) stop() {
	h.cancel()
	h.running.Wait()
}

func (h *history) publish(ch *amqp.Channel, publisher int) (err error) {
	if publisher == txPublisher {
		err = ch.Tx()
	} else {
		err = ch.Confirm(false)
	}
	for ticker := time.NewTicker(time.Duration(31+4*publisher) * time.Millisecond); err == nil; <-ticker.C {
		h.mu.Lock()
		first := h.sent[publisher]
		h.sent[publisher] += batchSize
		h.mu.Unlock()
		var confirms [batchSize]*amqp.DeferredConfirmation
		for i := 0; i < batchSize && err == nil; i++ {
			confirms[i], err = ch.PublishWithDeferredConfirm("amq.fanout", "", false, false,
				amqp.Publishing{DeliveryMode: amqp.Persistent, Body: messageID{publisher, first + i}.body()})
		}
		committed := publisher == txPublisher && err == nil && ch.TxCommit() == nil
		for i, confirm := range confirms {
			if committed || confirm != nil && acknowledged(ch, confirm) {
				h.mu.Lock()
				h.confirmed[messageID{publisher, first + i}] = true
				h.longestGap, h.lastConfirm = max(h.longestGap, time.Since(h.lastConfirm)), time.Now()
				h.mu.Unlock()
			}
		}
	}
	return err
}

// acknowledged polls the channel, because the client may never complete a confirmation that it
// created while the connection closed.
func acknowledged(ch *amqp.Channel, confirm *amqp.DeferredConfirmation) bool {
	for !ch.IsClosed() {
		select {
		case <-confirm.Done():
			return confirm.Acked()
		case <-time.After(100 * time.Millisecond):
		}
	}
	return confirm.Acked()
}

func (h *history) consume(ch *amqp.Channel) error {
	ch.Qos(100, 0, false)
	deliveries, err := ch.Consume("work", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		h.mu.Lock()
		h.consumed = append(h.consumed, delivery{h.parse(d.Body), d.Redelivered})
		h.mu.Unlock()
		d.Ack(false)
	}
	return nil
}

// progress waits for more confirms than can be in flight now.
func (h *history) progress() {
	h.c.t.Helper()
	count := func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.confirmed)
	}
	before := count()
	h.c.await("confirms resume", func() bool { return count() > before+8*batchSize })
}

// browse returns a queue's messages up to a new end marker, without acknowledging them.
func (h *history) browse(n *node, queue string) (list []delivery) {
	n.retry(func(ch *amqp.Channel) error {
		// The deliveries of a disconnected consumer must have returned first.
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil || q.Consumers > 0 || publish(ch, queue, nil) != nil {
			return amqp.ErrClosed
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if list = nil; err != nil {
			return err
		}
		for d := range deliveries {
			if len(d.Body) == 0 {
				return nil
			}
			list = append(list, delivery{h.parse(d.Body), d.Redelivered})
		}
		return amqp.ErrClosed
	})
	return list
}

// verify stops the clients and checks the history against the queues, read through n.
func (h *history) verify(n *node) {
	h.stop()
	work := append(h.consumed, h.browse(n, "work")...)
	must.Succeed(h.c.t, checkHistory(h.sent, h.confirmed, h.browse(n, "log"), work))
	h.c.t.Logf("%d confirmed, %d deliveries, longest time without a confirm %v", len(h.confirmed), len(work), h.longestGap)
}

func checkHistory(sent map[int]int, confirmed map[messageID]bool, log, work []delivery) error {
	stored, delivered, next := map[messageID]bool{}, map[messageID]bool{}, map[int]int{}
	for _, d := range log {
		if d.number >= sent[d.publisher] {
			return fmt.Errorf("invented: %v", d)
		}
		if d.number < next[d.publisher] {
			return fmt.Errorf("out of order: %v after %d (duplicate: %t, confirmed: %t)",
				d, next[d.publisher]-1, stored[d.messageID], confirmed[d.messageID])
		}
		stored[d.messageID], next[d.publisher] = true, d.number+1
	}
	for _, d := range work {
		if !stored[d.messageID] {
			return fmt.Errorf("delivered but not committed: %v", d)
		}
		if delivered[d.messageID] && !d.redelivered {
			return fmt.Errorf("delivered again without the redelivered flag: %v", d)
		}
		delivered[d.messageID] = true
	}
	for id := range confirmed {
		if !stored[id] {
			return fmt.Errorf("confirmed but lost: %v", id)
		}
	}
	for id := range stored {
		if !delivered[id] {
			return fmt.Errorf("lost from one queue: %v", id)
		}
		sibling := messageID{id.publisher, id.number/batchSize*batchSize + (id.number+1)%batchSize}
		if id.publisher == txPublisher && !stored[sibling] {
			return fmt.Errorf("partial transaction: %v", id)
		}
	}
	return nil
}

func TestHistoryCheckerFindsViolations(t *testing.T) {
	m := func(publisher, number int) delivery { return delivery{messageID: messageID{publisher, number}} }
	for want, queues := range map[string][2][]delivery{
		"invented":            {{m(0, 9)}},
		"out of order":        {{m(0, 1), m(0, 0)}},
		"not committed":       {{}, {m(0, 0)}},
		"redelivered flag":    {{m(0, 0)}, {m(0, 0), m(0, 0)}},
		"confirmed but lost":  {},
		"lost from one queue": {{m(0, 0)}},
		"partial transaction": {{m(0, 0), m(txPublisher, 0)}, {m(0, 0), m(txPublisher, 0)}},
	} {
		err := checkHistory(map[int]int{0: 4, txPublisher: 4}, map[messageID]bool{{}: true}, queues[0], queues[1])
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
