//go:build linux

package qualify

import (
	"context"

	amqp10 "github.com/Azure/go-amqp"
)

func onSession(f func(context.Context, *amqp10.Session) error) client {
	return func(ctx context.Context, n *node) error {
		socket, err := dial(ctx, n.Addr("amqp"))
		if err != nil {
			return err
		}
		options := &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain(n.user(), n.user())}
		if n.vhost != "" {
			options.HostName = "vhost:" + n.vhost
		}
		conn, err := amqp10.NewConn(ctx, socket, options)
		if err != nil {
			return err
		}
		session, err := conn.NewSession(ctx, nil)
		if err != nil {
			return err
		}
		return f(ctx, session)
	}
}

func publishAMQP10(s *source) client {
	return onSession(func(ctx context.Context, session *amqp10.Session) error {
		sender, err := session.NewSender(ctx, "/exchanges/"+loadExchange+"/"+s.routingKey(), nil)
		if err != nil {
			return err
		}
		for batch := range s.batches(ctx) {
			var receipts []amqp10.SendReceipt
			for _, m := range batch {
				durable := &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{m.body()}}
				receipt, err := sender.SendWithReceipt(ctx, durable, nil)
				if err != nil {
					return err
				}
				receipts = append(receipts, receipt)
			}
			for i, receipt := range receipts {
				state, err := receipt.Wait(ctx)
				if err != nil {
					return err
				}
				if _, accepted := state.(*amqp10.StateAccepted); accepted {
					confirm(batch[i])
				}
			}
		}
		return nil
	})
}

func consumeAMQP10(queue string, s *sink) client {
	return onSession(func(ctx context.Context, session *amqp10.Session) error {
		receiver, err := session.NewReceiver(ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 200})
		if err != nil {
			return err
		}
		for {
			m, err := receiver.Receive(ctx, nil)
			if err != nil {
				return err
			}
			s.deliver(m.GetData(), m.Header == nil || !m.Header.FirstAcquirer)
			if err := receiver.AcceptMessage(ctx, m); err != nil {
				return err
			}
		}
	})
}
