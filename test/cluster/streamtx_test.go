//go:build linux

package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

var streamBytes = flag.Int("stream-bytes", 5e9, "bytes that the streams hold in BenchmarkStreamFailover")

func declareStream(ch *amqp.Channel, name string) error {
	_, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	return err
}

// messageIDs appends a marker to a queue or stream, and returns the sorted ids before it.
func (n *node) messageIDs(queue string, args amqp.Table) (ids []string) {
	n.retry(func(ch *amqp.Channel) error {
		marker := fmt.Sprint(time.Now().UnixNano())
		if err := errors.Join(publish(ch, queue, []byte(marker)), ch.Qos(65535, 0, false)); err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
		if err != nil {
			return err
		}
		ids = nil
		for d := range deliveries {
			if string(d.Body) == marker {
				return nil
			}
			if d.MessageId != "" {
				ids = append(ids, d.MessageId)
			}
		}
		return amqp.ErrClosed
	})
	slices.Sort(ids)
	return ids
}

func TestTransactionsWithStreamsSurviveLeaderKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	c.nodes[0].retry(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("queue", true, false, false, false, nil)
		return errors.Join(err, declareStream(ch, "stream"))
	})
	var begun, committed atomic.Int64
	var confirmed sync.Map
	transact := func(ch *amqp.Channel) error {
		for err := ch.Tx(); ; {
			n := begun.Add(1)
			m := amqp.Publishing{MessageId: fmt.Sprint(n), DeliveryMode: amqp.Persistent}
			if n%16 == 0 { // written to its segment before the journal
				m.Body = make([]byte, 70_000)
			}
			err = errors.Join(err, ch.Publish("", "stream", false, false, m), ch.Publish("", "queue", false, false, m))
			if err := errors.Join(err, ch.TxCommit()); err != nil {
				return err
			}
			confirmed.Store(m.MessageId, true)
			committed.Add(1)
		}
	}
	for range 6 {
		leader, goal := c.healthy()[0], committed.Load()+100
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for range 4 {
			clients.Go(func() {
				for ctx.Err() == nil {
					withChannel(ctx, leader.url(), transact)
				}
			})
		}
		c.await("commits", func() bool { return committed.Load() > goal })
		leader.kill()
		cancel()
		clients.Wait()
		leader.start()
	}
	leader := c.healthy()[0]
	inQueue, inStream := leader.messageIDs("queue", nil), leader.messageIDs("stream", amqp.Table{"x-stream-offset": "first"})
	if !slices.Equal(inQueue, inStream) {
		t.Errorf("%d transactions are in the queue and %d in the stream", len(inQueue), len(inStream))
	}
	for id := range confirmed.Range {
		if _, found := slices.BinarySearch(inStream, id.(string)); !found {
			t.Errorf("transaction %s is lost", id)
		}
	}
}

// BenchmarkStreamFailover reports the longest time without a confirm over three leader kills, first
// without streams and then with 1,000.
func BenchmarkStreamFailover(b *testing.B) {
	const streams, size = 1000, 100_000
	patience = 30 * time.Minute
	c := newCluster(b, quickElections).start()
	h := c.record()
	longestGap := func() float64 {
		h.progress()
		h.mu.Lock()
		h.longestGap = 0
		h.mu.Unlock()
		for range 3 {
			leader := c.healthy()[0]
			leader.kill()
			h.progress()
			leader.start()
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.longestGap.Seconds()
	}
	empty, rounds, filled := longestGap(), *streamBytes/streams/size, 0
	c.healthy()[0].retry(func(ch *amqp.Channel) error {
		err := ch.Confirm(false)
		for i := 0; i < streams && err == nil; i++ {
			err = errors.Join(declareStream(ch, fmt.Sprint("s", i)), ch.QueueBind(fmt.Sprint("s", i), "", "amq.direct", false, nil))
		}
		for ; filled < rounds && err == nil; filled++ {
			confirm, err := ch.PublishWithDeferredConfirm("amq.direct", "", false, false, amqp.Publishing{Body: make([]byte, size)})
			if err != nil || !acknowledged(ch, confirm) {
				return amqp.ErrClosed
			}
		}
		return err
	})
	full := longestGap()
	b.ReportMetric(empty, "empty-gap-s")
	b.ReportMetric(full, "streams-gap-s")
	b.ReportMetric(full/empty, "streams/empty")
	if full > 3 {
		b.Errorf("no confirm for %.1f s", full)
	}
	leader := c.healthy()[0]
	h.verify(leader)
	var last struct{ Messages int }
	leader.api("GET", fmt.Sprint("/queues/%2F/s", streams-1), "", &last)
	if last.Messages < rounds {
		b.Errorf("a stream has %d of %d messages", last.Messages, rounds)
	}
}
