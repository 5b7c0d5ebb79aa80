//go:build linux

package qualify

import (
	"context"
	"errors"
	"iter"
	"net"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// dialAMQP connects over AMQP 0-9-1 until ctx ends.
func dialAMQP(ctx context.Context, url string) (*amqp.Connection, error) {
	return amqp.DialConfig(url, amqp.Config{
		Dial: func(_, address string) (net.Conn, error) { return dial(ctx, address) },
	})
}

func openChannel(ctx context.Context, url string) (*amqp.Channel, error) {
	conn, err := dialAMQP(ctx, url)
	if err != nil {
		return nil, err
	}
	return conn.Channel()
}

func onChannel(f func(context.Context, *amqp.Channel) error) client {
	return func(ctx context.Context, n *node) error {
		ch, err := openChannel(ctx, n.url("amqp", "amqp"))
		if err != nil {
			return err
		}
		return f(ctx, ch)
	}
}

const (
	paddingHeader = "padding"
	keyHeader     = "key"
)

func sendAMQP(ch *amqp.Channel, batch []message) error {
	for _, m := range batch {
		p := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: m.body(), Headers: amqp.Table{}}
		if m.source.padding != "" {
			p.Headers[paddingHeader] = m.source.padding
		}
		if m.source.maxDelay > 0 {
			p.Headers["x-delay"] = m.number * 257 % m.source.maxDelay
		}
		if m.source.keyed {
			p.Headers[keyHeader] = m.key()
			p.Priority = uint8(m.key() % 5)
		}
		if m.source.deduplicated {
			p.Headers["x-deduplication-header"] = m.number
		}
		if err := ch.Publish(loadExchange, m.source.routingKey(), false, false, p); err != nil {
			return err
		}
	}
	return nil
}

func publishAMQP(s *source) client {
	return onChannel(func(ctx context.Context, ch *amqp.Channel) error { return publishOn(ctx, ch, s) })
}

func publishOn(ctx context.Context, ch *amqp.Channel, s *source) error {
	return publishBatches(ch, batchSize, s.batches(ctx))
}

// publishTwice sends each batch again before the next one, also after a disconnect. Its queue must
// drop the duplicates.
func publishTwice(s *source) client {
	var last []message
	return onChannel(func(ctx context.Context, ch *amqp.Channel) error {
		return publishBatches(ch, batchSize, func(yield func([]message) bool) {
			s.connect()
			for range ticks(ctx) {
				if !yield(last) {
					return
				}
				last = s.batch()
				if !yield(last) {
					return
				}
			}
		})
	})
}

// publishAtOnce sends all messages before it waits for their confirms.
func publishAtOnce(messages []message) client {
	return onChannel(func(_ context.Context, ch *amqp.Channel) error {
		return publishBatches(ch, len(messages), slices.Values([][]message{messages}))
	})
}

// publishBatches waits for the confirms of each batch, which has at most size messages.
func publishBatches(ch *amqp.Channel, size int, batches iter.Seq[[]message]) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, size)) // in the order of the publishes
	for batch := range batches {
		if err := sendAMQP(ch, batch); err != nil {
			return err
		}
		for _, m := range batch {
			if !(<-confirms).Ack {
				return errors.New("the broker sent a nack or disconnected")
			}
			confirm(m)
		}
	}
	return nil
}

func transactAMQP(s *source) client {
	return onChannel(func(ctx context.Context, ch *amqp.Channel) error {
		if err := ch.Tx(); err != nil {
			return err
		}
		return transact(ctx, s, func(batch []message, commit bool) error {
			if err := sendAMQP(ch, batch); err != nil {
				return err
			}
			if commit {
				return ch.TxCommit()
			}
			return ch.TxRollback()
		})
	})
}

// transact passes each batch to a function that sends it in a transaction, and ends that as told.
func transact(ctx context.Context, s *source, send func(batch []message, commit bool) error) error {
	for batch := range s.batches(ctx) {
		commit := !batch[0].rolledBack()
		if err := send(batch, commit); err != nil {
			return err
		}
		if commit {
			confirm(batch...)
		}
	}
	return nil
}

func consumeAMQP(queue string, s *sink) client {
	return onChannel(func(_ context.Context, ch *amqp.Channel) error {
		return consume(ch, queue, nil, func(d amqp.Delivery) { s.deliver(d.Body, d.Redelivered) })
	})
}

func readStreamAMQP(stream string, s *sink) client {
	return onChannel(func(_ context.Context, ch *amqp.Channel) error {
		return consume(ch, stream, amqp.Table{"x-stream-offset": s.resume()}, func(d amqp.Delivery) {
			s.read(stream, d.Headers["x-stream-offset"].(int64), d.Body)
		})
	})
}

func consume(ch *amqp.Channel, queue string, args amqp.Table, record func(amqp.Delivery)) error {
	return consumeWith(ch, queue, 200, args, func(d amqp.Delivery) error {
		record(d)
		d.Ack(false) // a failure also closes deliveries
		return nil
	})
}

// onDeliveries leaves it to handle to settle each delivery.
func onDeliveries(queue string, handle func(amqp.Delivery) error) client {
	return onChannel(func(_ context.Context, ch *amqp.Channel) error { return consumeWith(ch, queue, 20, nil, handle) })
}

func consumeWith(ch *amqp.Channel, queue string, prefetch int, args amqp.Table, handle func(amqp.Delivery) error) error {
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
	if err != nil {
		return err
	}
	for d := range deliveries {
		if err := handle(d); err != nil {
			return err
		}
	}
	return errDisconnected
}

// publishBulk writes about 1.6 MB per second to a stream that keeps little. This makes the brokers
// replace segments and log files, and leaves a node that was down behind the log in memory.
var publishBulk = onChannel(func(ctx context.Context, ch *amqp.Channel) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, 1))
	body := make([]byte, 128<<10)
	for range ticks(ctx) {
		if err := ch.Publish("", "bulk", false, false, amqp.Publishing{Body: body}); err != nil {
			return err
		}
		<-confirms
	}
	return nil
})
