//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

const takeoverQueue = "takeover"

// startTakeovers keeps replacing a single active consumer while a publish waits for its commit. It
// follows the upgrade, because releases up to 0.3.0 deliver that publish first.
func (w *workload) startTakeovers() {
	w.declare(w.c.healthy(), takeoverQueue, false, arguments{"x-queue-type": "quorum", "x-single-active-consumer": true, "x-delivery-limit": -1})
	var attempts, completed atomic.Int64
	w.consumers.run("takeovers", w.c.hosts, func(ctx context.Context, n *node) error {
		order, err := takeOver(ctx, n, fmt.Sprint(attempts.Add(1)))
		if err != nil {
			return err
		}
		if order != "01234" {
			w.violate("order: a standby consumer received %s", order)
		}
		completed.Add(1)
		return nil
	})
	w.cleanups = append(w.cleanups, func() {
		w.c.Logf("%d consumer takeovers checked", completed.Load())
		if completed.Load() == 0 {
			w.c.Error("no standby consumer has taken over")
		}
	})
}

// takeOver returns the bodies that the standby consumer receives.
func takeOver(ctx context.Context, n *node, attempt string) (order string, err error) {
	var channels [2]*amqp.Channel
	var deliveries [2]<-chan amqp.Delivery
	const active, standby = 0, 1
	for i := range channels {
		channels[i], err = openChannel(ctx, n.url("amqp", "amqp"))
		if err != nil {
			return "", err
		}
		deliveries[i], err = channels[i].Consume(takeoverQueue, "", false, false, false, false, nil)
		if err != nil {
			return "", err
		}
	}
	publish := func(body string) error {
		return channels[active].Publish("", takeoverQueue, false, false, amqp.Publishing{Type: attempt, Body: []byte(body)})
	}
	err = errors.Join(publish("0"), publish("1"), publish("2"), publish("3"))
	if err != nil {
		return "", err
	}
	_, err = receiveAttempt(deliveries[active], attempt, 4)
	err = errors.Join(err, publish("4"), channels[active].Close())
	if err != nil {
		return "", err
	}
	return receiveAttempt(deliveries[standby], attempt, 5)
}

// receiveAttempt leaves the messages of one attempt unacknowledged, and removes those of earlier ones.
func receiveAttempt(deliveries <-chan amqp.Delivery, attempt string, count int) (order string, err error) {
	for d := range deliveries {
		if d.Type != attempt {
			d.Ack(false) // a failure also closes deliveries
			continue
		}
		order += string(d.Body)
		if len(order) == count {
			return order, nil
		}
	}
	return "", errDisconnected
}
