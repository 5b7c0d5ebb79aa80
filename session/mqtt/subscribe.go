package mqtt

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// ownConsumer is the consumer tag on the session's queue. That on a shared queue is the queue's name.
const ownConsumer = "mqtt"

// classic overrides the vhost's default type, because a quorum queue drops a message after 20
// redeliveries, and each reconnection counts as one.
var classic = table.Table{{Name: "x-queue-type", Value: table.StringValue("classic")}}

func (s *client) subscribe(packet []byte) error {
	var request wire.Subscribe
	if err := request.Decode(s.version, packet); err != nil {
		return err
	}
	id, _ := request.Properties.Number(wire.SubscriptionID)
	reasons := make([]byte, len(request.Filters))
	s.Withhold(true) // SUBACK and retained messages go first
	for i, filter := range request.Filters {
		sub := &subscription{filter: strings.Clone(filter), options: request.Options[i], id: id}
		err := s.addSubscription(sub)
		if reasons[i] = sub.options.QoS(); err == nil {
			continue
		}
		if reasons[i] = reasonOf(err); reasons[i] == wire.ProtocolError {
			return err
		}
		if s.Log(slog.LevelWarn, "subscription refused", "filter", sub.filter[:min(len(filter), maxTopic)], "error", err); s.version < wire.V5 {
			reasons[i] = wire.Failure
		}
	}
	s.replySubscribe(wire.TypeSuback, request.ID, reasons)
	s.Notify()
	return nil
}

func (s *client) replySubscribe(first byte, id uint16, reasons []byte) {
	if s.session.persistent {
		s.Conn.AwaitState()
	}
	s.Reply(wire.Packet(s.version, first, []byte{byte(id >> 8), byte(id)}, nil, reasons))
}

func (s *client) addSubscription(sub *subscription) error {
	state, valid := s.session, false
	sub.pattern, sub.sharedQueue, valid = parseFilter(sub.filter)
	at, old := state.find(sub.filter), new(subscription)
	switch limit := s.hub.opt.MaxSubscriptions; {
	case !valid:
		return wire.Errorf(wire.InvalidTopicFilter, "the topic filter is too long, or is not of the form $share/GROUP/FILTER")
	case sub.sharedQueue != "" && sub.options.NoLocal():
		return wire.Errorf(wire.ProtocolError, "a shared subscription cannot set No Local")
	case at >= 0:
		old = state.subscriptions[at]
	case len(state.subscriptions) >= limit:
		return wire.Errorf(wire.QuotaExceeded, "the session has %d subscriptions; raise mqtt.max_subscriptions", limit)
	}
	bind := s.bind
	if at < 0 && sub.sharedQueue != "" {
		bind = s.joinShare
	}
	if err := bind(sub); err != nil {
		return err
	}
	if state.persistent {
		r := record{Kind: kindSubscription, Client: state.id, Filter: sub.filter, Options: sub.options, ID: sub.id}
		var e *broker.Error
		if sub.record, e = s.vhost.state.Update(r.encode(), old.record); e != nil {
			return e
		}
	}
	sub.since = s.vhost.retained.version.Load()
	sub.wantsRetained = old.wantsRetained || sub.sharedQueue == "" && sub.options.SendRetained(at < 0)
	if s.Lock(); at < 0 {
		state.subscriptions = append(state.subscriptions, sub)
	} else {
		state.subscriptions[at] = sub
	}
	state.summarize()
	s.Unlock()
	if sub.wantsRetained && !old.wantsRetained {
		s.enqueue(outgoing{retainedFor: sub.filter})
	}
	return nil
}

// joinShare is bind for a new member of a shared subscription.
func (s *client) joinShare(sub *subscription) error {
	if e := s.Conn.CheckQueueControl(sub.sharedQueue); e != nil {
		return e
	}
	v := s.vhost
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.shares[sub.sharedQueue] == nil {
		id, e := v.state.Update(record{Kind: kindShare, Queue: sub.sharedQueue}.encode())
		if e != nil {
			return e
		}
		v.shareOf(sub.sharedQueue).record = id
	}
	v.shares[sub.sharedQueue].members++
	err := s.bind(sub)
	if err != nil {
		s.Channel.Cancel(sub.sharedQueue)
		v.leaveShare(sub.sharedQueue, 1)
	}
	return err
}

// bind creates what a subscription lacks of its queue, consumer and binding.
func (s *client) bind(sub *subscription) (err error) {
	if sub.sharedQueue == "" {
		err = s.consumeOwnQueue()
	} else {
		err = s.consume(sub.sharedQueue, sub.sharedQueue, true)
	}
	if err != nil {
		return err
	}
	return endpoint.Err(s.Conn.BindQueue(cmp.Or(sub.sharedQueue, s.session.queue()), s.hub.opt.Exchange, sub.pattern, nil))
}

func (s *client) consumeOwnQueue() error {
	return s.consume(s.session.queue(), ownConsumer, s.session.persistent)
}

func (s *client) consume(queue, tag string, durable bool) error {
	if s.Channel.Consumer(tag) != nil {
		return nil
	}
	declare := broker.QueueDeclare{Name: queue, Durable: durable, Exclusive: !durable}
	if durable { // an existing queue keeps its arguments
		_, declare.Passive = s.Broker.Queue(s.vhost.name, queue)
		declare.Args = classic
	}
	if _, e := s.Conn.DeclareQueue(&declare); e != nil {
		return e
	}
	consumer, e := s.Channel.Consume(&broker.ConsumeArgs{Queue: queue, Tag: tag})
	if e == nil {
		consumer.Start()
	}
	return endpoint.Err(e)
}

func (s *client) unsubscribe(packet []byte) error {
	var request wire.Subscribe
	if err := request.Decode(s.version, packet); err != nil {
		return err
	}
	var reasons []byte
	for _, filter := range request.Filters {
		reason := byte(wire.NoSubscriptionExisted)
		if at := s.session.find(filter); at >= 0 {
			if err := s.removeSubscription(at); err != nil {
				return err
			}
			reason = wire.Success
		}
		if s.version == wire.V5 {
			reasons = append(reasons, reason)
		}
	}
	s.replySubscribe(wire.TypeUnsuback, request.ID, reasons)
	return nil
}

func (s *client) removeSubscription(at int) error {
	state, v := s.session, s.vhost
	sub := state.subscriptions[at]
	if sub.sharedQueue != "" {
		s.Channel.Cancel(sub.sharedQueue)
		v.mu.Lock()
		v.leaveShare(sub.sharedQueue, 1)
		v.mu.Unlock()
	} else if e := s.Conn.UnbindQueue(state.queue(), s.hub.opt.Exchange, sub.pattern, nil); e != nil {
		return e
	}
	v.forget(sub.record)
	s.Lock()
	defer s.Unlock()
	state.subscriptions = slices.Delete(state.subscriptions, at, at+1)
	state.summarize()
	if len(s.backlog) > 0 && s.backlog[0].retainedFor == sub.filter {
		s.retained = nil
	}
	s.backlog = slices.DeleteFunc(s.backlog, func(o outgoing) bool { return o.retainedFor == sub.filter })
	return nil
}
