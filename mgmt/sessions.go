package mgmt

import "github.com/firemq/firemq/broker"

// amqpSession is an AMQP 1.0 session, with RabbitMQ's field names.
type amqpSession struct {
	Channel              uint16           `json:"channel_number"`
	HandleMax            uint32           `json:"handle_max"`
	NextIncomingID       uint32           `json:"next_incoming_id"`
	IncomingWindow       uint32           `json:"incoming_window"`
	NextOutgoingID       uint32           `json:"next_outgoing_id"`
	RemoteIncomingWindow uint32           `json:"remote_incoming_window"`
	Unsettled            int              `json:"outgoing_unsettled_deliveries"`
	Incoming             []map[string]any `json:"incoming_links"`
	Outgoing             []map[string]any `json:"outgoing_links"`
}

func listConnectionSessions(r *request) error {
	c, err := r.connectionOf(false)
	if err != nil {
		return err
	}
	if c.Info().Protocol != broker.ProtocolAMQP10 {
		return badRequest("connection does not use AMQP 1.0")
	}
	items := []amqpSession{}
	for _, s := range r.s.opt.Broker.Sessions(c.Info()) {
		items = append(items, amqpSession{
			Channel: s.Channel, HandleMax: s.HandleMax, NextIncomingID: s.NextIncomingID, IncomingWindow: s.IncomingWindow,
			NextOutgoingID: s.NextOutgoingID, RemoteIncomingWindow: s.RemoteIncomingWindow, Unsettled: s.Unsettled,
			Incoming: amqpLinks(s.Incoming, true), Outgoing: amqpLinks(s.Outgoing, false),
		})
	}
	return plain(r, items)
}

func amqpLinks(links []broker.LinkView, incoming bool) []map[string]any {
	items := []map[string]any{}
	for _, l := range links {
		item := map[string]any{
			"handle": l.Handle, "link_name": l.Name, "max_message_size": l.MaxMessageSize,
			"delivery_count": l.DeliveryCount, "credit": l.Credit,
		}
		if l.MaxMessageSize == 0 {
			item["max_message_size"] = "unlimited"
		}
		if incoming {
			item["target_address"], item["snd_settle_mode"] = l.Address, l.SettleMode
		} else {
			item["source_address"], item["queue_name"], item["send_settled"] = l.Address, l.Queue, l.SettleMode == "settled"
		}
		items = append(items, item)
	}
	return items
}
