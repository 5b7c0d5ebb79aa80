//go:build linux

package main

import (
	"context"
	"errors"
	"net"

	goamqp "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

// library connects an application with one client library. Connections end with the context.
type library struct {
	openPublisher func(context.Context, *app) (sendFunc, error)
	openConsumers func(context.Context, *app) error
}

// sendFunc publishes a persistent message to one of an application's queues. It does not keep the
// body. The confirm frees a slot of app.unconfirmed.
type sendFunc func(queue int, body []byte) error

var (
	amqp091Library = library{amqp091Publisher, amqp091Consumers}
	goAMQPLibrary  = library{goAMQPPublisher, goAMQPConsumers}
)

func (r *mixedRun) connect(ctx context.Context, node int) (net.Conn, error) {
	socket, err := r.dialAddress(net.Dialer{}, r.broker.nodeAddress(node, amqpPort))
	if err == nil {
		context.AfterFunc(ctx, func() { socket.Close() })
	}
	return socket, err
}

// repeatUntil calls f on a new goroutine until ctx ends. An earlier error ends the run.
func (r *mixedRun) repeatUntil(ctx context.Context, f func() error) {
	r.tasks.Go(func() {
		for ctx.Err() == nil {
			if err := f(); err != nil && ctx.Err() == nil {
				r.fail(err)
			}
		}
	})
}

func (r *mixedRun) amqp091Channel(ctx context.Context, node int) (*amqp.Channel, error) {
	conn, err := amqp.DialConfig("amqp://"+r.broker.nodeAddress(node, amqpPort), amqp.Config{
		Heartbeat: patience, // an overloaded broker must show as latency, and not end the run
		Dial:      func(string, string) (net.Conn, error) { return r.connect(ctx, node) },
	})
	if err != nil {
		return nil, err
	}
	return conn.Channel()
}

func amqp091Publisher(ctx context.Context, a *app) (sendFunc, error) {
	ch, err := a.amqp091Channel(ctx, a.publisherNode)
	if err != nil {
		return nil, err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, appWindow))
	a.repeatUntil(ctx, func() error {
		if confirm := <-confirms; !confirm.Ack {
			return errors.New("the broker refused a message or disconnected a publisher")
		}
		<-a.unconfirmed
		return nil
	})
	return func(queue int, body []byte) error {
		return ch.Publish("", a.queues[queue], false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
	}, ch.Confirm(false)
}

func amqp091Consumers(ctx context.Context, a *app) error {
	ch, err := a.amqp091Channel(ctx, a.consumerNode)
	if err == nil {
		err = ch.Qos(appPrefetch, 0, false)
	}
	if err != nil {
		return err
	}
	for _, queue := range a.queues {
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		a.repeatUntil(ctx, func() error {
			d, open := <-deliveries
			if !open {
				return errors.New("the broker disconnected a consumer of " + queue)
			}
			if a.receive(d.Body) {
				return d.Ack(false)
			}
			return d.Reject(false)
		})
	}
	return nil
}

func (r *mixedRun) goAMQPSession(ctx context.Context, node int) (*goamqp.Session, error) {
	socket, err := r.connect(ctx, node)
	if err != nil {
		return nil, err
	}
	conn, err := goamqp.NewConn(ctx, socket, &goamqp.ConnOptions{
		SASLType: goamqp.SASLTypePlain("guest", "guest"), IdleTimeout: patience, WriteTimeout: patience,
	})
	if err != nil {
		return nil, err
	}
	return conn.NewSession(ctx, nil)
}

func goAMQPPublisher(ctx context.Context, a *app) (sendFunc, error) {
	session, err := a.goAMQPSession(ctx, a.publisherNode)
	if err != nil {
		return nil, err
	}
	var senders []*goamqp.Sender
	for _, queue := range a.queues {
		sender, err := session.NewSender(ctx, "/queues/"+queue, nil)
		if err != nil {
			return nil, err
		}
		senders = append(senders, sender)
	}
	receipts := make(chan goamqp.SendReceipt, appWindow)
	a.repeatUntil(ctx, func() error {
		err := accepted(ctx, receipts)
		if err == nil {
			<-a.unconfirmed
		}
		return err
	})
	return func(queue int, body []byte) error {
		m := &goamqp.Message{Header: &goamqp.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{body}}
		receipt, err := senders[queue].SendWithReceipt(ctx, m, nil)
		if err == nil {
			receipts <- receipt
		}
		return err
	}, nil
}

func goAMQPConsumers(ctx context.Context, a *app) error {
	session, err := a.goAMQPSession(ctx, a.consumerNode)
	if err != nil {
		return err
	}
	for _, queue := range a.queues {
		receiver, err := session.NewReceiver(ctx, "/queues/"+queue, &goamqp.ReceiverOptions{Credit: appPrefetch})
		if err != nil {
			return err
		}
		a.repeatUntil(ctx, func() error {
			m, err := receiver.Receive(ctx, nil)
			if err != nil {
				return err
			}
			if a.receive(m.GetData()) {
				return receiver.AcceptMessage(ctx, m)
			}
			return receiver.RejectMessage(ctx, m, nil)
		})
	}
	return nil
}
