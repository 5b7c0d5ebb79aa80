package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
)

func listConnectionSessions(r *request) error {
	c, err := r.connectionOf(false)
	if err != nil {
		return err
	}
	if c.Info().Protocol != broker.ProtocolAMQP10 {
		return badRequest("connection does not use AMQP 1.0")
	}
	items := []ops.AMQPSession{}
	for _, s := range r.s.opt.Broker.Sessions(c.Info()) {
		items = append(items, ops.AMQPSession{
			Channel: s.Channel, HandleMax: s.HandleMax, NextIncomingID: s.NextIncomingID, IncomingWindow: s.IncomingWindow,
			NextOutgoingID: s.NextOutgoingID, RemoteIncomingWindow: s.RemoteIncomingWindow, Unsettled: s.Unsettled,
			Incoming: amqpLinks(s.Incoming, true), Outgoing: amqpLinks(s.Outgoing, false),
		})
	}
	return plain(r, items)
}

func amqpLinks(links []broker.LinkView, incoming bool) []ops.AMQPLink {
	items := []ops.AMQPLink{}
	for _, l := range links {
		item := ops.AMQPLink{
			Handle: l.Handle, Name: l.Name, MaxMessageSize: l.MaxMessageSize,
			DeliveryCount: l.DeliveryCount, Credit: l.Credit,
		}
		if l.MaxMessageSize == 0 {
			item.MaxMessageSize = "unlimited"
		}
		if incoming {
			item.Target = &l.Address
			item.SettleMode = &l.SettleMode
		} else {
			item.Source = &l.Address
			item.Queue = &l.Queue
			item.SendSettled = new(l.SettleMode == "settled")
		}
		items = append(items, item)
	}
	return items
}
