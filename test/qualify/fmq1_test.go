//go:build linux

package qualify

import (
	"context"

	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func onSDK(f func(context.Context, *fire.Client) error) client {
	return func(ctx context.Context, n *node) error {
		sdk, err := brokertest.DialFire(ctx, n.url("fire", "fire"))
		if err != nil {
			return err
		}
		defer sdk.Close()
		return f(ctx, sdk)
	}
}

func publishFMQ1(s *source) client {
	return onSDK(func(ctx context.Context, sdk *fire.Client) error {
		publisher := sdk.NewPublisher(fire.PublisherOptions{})
		for batch := range s.batches(ctx) {
			for _, m := range batch {
				err := publisher.Publish(ctx, fire.Message{Exchange: loadExchange, Key: s.routingKey(), Body: m.body()})
				if err != nil {
					return err
				}
			}
			if err := publisher.Flush(ctx); err != nil {
				return err
			}
			confirm(batch...)
		}
		return nil
	})
}

func consumeFMQ1(queue string, s *sink) client {
	return onSDK(func(ctx context.Context, sdk *fire.Client) error {
		subscription, err := sdk.Subscribe(ctx, queue, fire.SubscribeOptions{Prefetch: 200})
		if err != nil {
			return err
		}
		return subscription.Handle(ctx, func(d *fire.Delivery) error {
			s.deliver(d.Body, d.Redelivered)
			return d.Ack()
		})
	})
}
