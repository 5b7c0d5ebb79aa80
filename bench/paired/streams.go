//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

// A stream turn has a fixed number of messages instead of a fixed time.
const (
	streamMessages = 200_000
	streamBatch    = 500
	streamWindow   = 20 // batches
)

func streamWrite(ctx context.Context, t *turn) error {
	return withStream(t, func(env *stream.Environment, name string) error {
		t.begin()
		defer t.end()
		return fillStream(ctx, env, name)
	})
}

func streamReplay(ctx context.Context, t *turn) error {
	return withStream(t, func(env *stream.Environment, name string) error {
		if err := fillStream(ctx, env, name); err != nil {
			return err
		}
		left, done := streamMessages, make(chan struct{})
		count := func(stream.ConsumerContext, *amqp.Message) {
			if left--; left == 0 {
				close(done)
			}
		}
		t.begin()
		consumer, err := env.NewConsumer(name, count, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
		if err != nil {
			return err
		}
		defer consumer.Close()
		defer t.end()
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(patience):
			return errors.New("messages were not delivered")
		}
	})
}

func withStream(t *turn, use func(env *stream.Environment, name string) error) error {
	uri := "rabbitmq-stream://guest:guest@" + t.broker.address(streamPort)
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri(uri).SetReadBuffer(1 << 20).SetWriteBuffer(1 << 20))
	if err != nil {
		return err
	}
	defer env.Close()
	name := rand.Text()
	if err := env.DeclareStream(name, stream.NewStreamOptions()); err != nil {
		return err
	}
	t.messages = streamMessages
	err = use(env, name)
	return errors.Join(err, env.DeleteStream(name))
}

func fillStream(ctx context.Context, env *stream.Environment, name string) error {
	producer, err := env.NewProducer(name, stream.NewProducerOptions().SetConfirmationTimeOut(patience))
	if err != nil {
		return err
	}
	defer producer.Close()
	window, result := make(chan struct{}, streamWindow), make(chan error, 1)
	confirms := producer.NotifyPublishConfirmation()
	go func() {
		confirmed := 0
		var err error
		for batch := range confirms {
			for _, c := range batch {
				if !c.IsConfirmed() {
					err = errors.New("the broker refused a message")
				}
				if confirmed++; confirmed%streamBatch == 0 {
					<-window
				}
			}
			if confirmed == streamMessages {
				result <- err
			}
		}
	}()
	body := make([]byte, bodySize)
	for range streamMessages / streamBatch {
		batch := make([]message.StreamMessage, streamBatch)
		for i := range batch {
			batch[i] = amqp.NewMessage(body)
		}
		select {
		case window <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := producer.BatchSend(batch); err != nil {
			return err
		}
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
