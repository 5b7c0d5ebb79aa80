//go:build linux

package qualify

import (
	"context"
	"errors"
	"sync"
	"time"

	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	streammessage "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

// connectStream abandons a call that opens a connection. The library waits for ever if the socket
// closes during its login.
func connectStream[T any](connect func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := connect()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-time.After(10 * time.Second):
		return *new(T), errors.New("the stream client is still connecting")
	}
}

func onEnvironment(f func(context.Context, *stream.Environment) error) client {
	return func(ctx context.Context, n *node) error {
		// The library tries these for ever, so they must include a node that stays in the cluster.
		var uris []string
		for _, host := range append([]*node{n}, n.alternatives()...) {
			uris = append(uris, host.url("rabbitmq-stream", "stream")+"/%2f")
		}
		env, err := connectStream(func() (*stream.Environment, error) {
			return stream.NewEnvironment(stream.NewEnvironmentOptions().SetUris(uris))
		})
		if err != nil {
			return err
		}
		defer func() { go env.Close() }() // an abandoned call can hold its lock
		return f(ctx, env)
	}
}

// publishStream repeats its unconfirmed batch after a failure. The broker must drop the duplicates,
// because the publisher has a name.
func publishStream(name string, s *source) client {
	var batch []message
	return onEnvironment(func(ctx context.Context, env *stream.Environment) error {
		producer, err := connectStream(func() (*stream.Producer, error) {
			return env.NewProducer(name, stream.NewProducerOptions().SetProducerName(s.name))
		})
		if err != nil {
			return err
		}
		confirms := producer.NotifyPublishConfirmation()
		closed := producer.NotifyClose()
		defer func() {
			go func() { // the library blocks on confirms that nobody takes
				for range confirms {
				}
			}()
		}()
		for range ticks(ctx) {
			if batch == nil {
				batch = s.batch()
			}
			var encoded []streammessage.StreamMessage
			for _, m := range batch {
				e := streamamqp.NewMessage(m.body())
				e.SetPublishingId(int64(m.number) + 1)
				encoded = append(encoded, e)
			}
			if err := producer.BatchSend(encoded); err != nil {
				return err
			}
			for pending := len(batch); pending > 0; {
				select {
				case statuses, open := <-confirms:
					if !open {
						return errDisconnected
					}
					for _, status := range statuses {
						if !status.IsConfirmed() {
							return errDisconnected
						}
						pending--
					}
				case <-closed:
					return errDisconnected
				case <-ctx.Done():
					return nil
				}
			}
			confirm(batch...)
			batch = nil
		}
		return nil
	})
}

func readStream(name string, s *sink) client {
	return onEnvironment(func(ctx context.Context, env *stream.Environment) error {
		// The library can still deliver after a disconnect, when the next connection has begun.
		var delivering sync.Mutex
		ended := false
		defer func() {
			delivering.Lock()
			defer delivering.Unlock()
			ended = true
		}()
		receive := func(c stream.ConsumerContext, m *streamamqp.Message) {
			delivering.Lock()
			defer delivering.Unlock()
			if !ended {
				s.read(name, c.Consumer.GetOffset(), m.GetData())
			}
		}
		options := stream.NewConsumerOptions().SetCRCCheck(true).SetOffset(stream.OffsetSpecification{}.Offset(s.resume()))
		consumer, err := connectStream(func() (*stream.Consumer, error) { return env.NewConsumer(name, receive, options) })
		if err != nil {
			return err
		}
		select {
		case <-consumer.NotifyClose():
			return errDisconnected
		case <-ctx.Done():
			return nil
		}
	})
}
