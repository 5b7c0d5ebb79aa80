package mqtt

import (
	"log/slog"
	"math"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// ownConsumer is the consumer tag on the session's queue. That on a shared queue is the queue's name.
const ownConsumer = "mqtt"

// classic overrides the vhost's default type, because a quorum queue drops a message after 20
// redeliveries, and each reconnection counts as one.
var classic = table.Table{{Name: "x-queue-type", Value: table.StringValue("classic")}}

// maxSubscribeMemory bounds the subscriptions of one packet, including those that it repeats or that
// fail, because the client's later packets wait for all of them.
const maxSubscribeMemory = 64 << 20

func (s *client) subscribe(packet []byte) error {
	var request wire.Subscribe
	if err := request.Decode(s.version, packet); err != nil {
		return err
	}
	id, _ := request.Properties.Number(wire.SubscriptionID)
	var requested int64
	var reasons []byte
	logged := false
	add := func(filter string, options wire.SubscribeOptions) (granted byte, err error) {
		if requested >= maxSubscribeMemory {
			s.Conn.Charge(1)
			return 0, errPacketSubscriptions
		}
		s.chargeFilter(bindUnits, filter)
		sub, valid := s.hub.newSubscription(strings.Clone(filter), options, id)
		requested += sub.memory(s.session.id)
		if !valid {
			return 0, errInvalidShare
		}
		err = s.addSubscription(sub)
		return sub.options.QoS(), err
	}
	visit := func(filter string, options wire.SubscribeOptions) error {
		granted, err := add(filter, options)
		if err == nil {
			reasons = append(reasons, granted)
			return nil
		}
		reason := reasonOf(err)
		if reason == wire.ProtocolError {
			return err
		}
		if s.version < wire.V5 {
			reason = wire.Failure
		}
		reasons = append(reasons, reason)
		if !logged {
			logged = true
			s.Log(slog.LevelWarn, "subscription refused", "filter", session.Clip(filter), "error", err)
		}
		return nil
	}
	s.Withhold(true) // SUBACK and retained messages go first
	return s.eachFilter(&request, visit, func() error {
		s.replySubscribe(wire.TypeSuback, request.ID, reasons)
		s.Notify()
		return nil
	})
}

var (
	errPacketSubscriptions = wire.Errorf(wire.QuotaExceeded, "the packet has too many topic filters; send them in several packets")
	errInvalidShare        = wire.Errorf(wire.InvalidTopicFilter, "the topic filter is not of the form $share/GROUP/FILTER")
)

func (h *Hub) newSubscription(filter string, options wire.SubscribeOptions, id uint32) (sub *subscription, valid bool) {
	plain, sharedQueue, valid := parseFilter(filter)
	return &subscription{filter: filter, pattern: h.mapping.pattern(plain), sharedQueue: sharedQueue, options: options, id: id}, valid
}

// subscriptionLimit returns the memory that the subscriptions of a session may reach now.
func (h *Hub) subscriptionLimit(s *sessionState) int64 {
	limit := h.memoryLimit()
	if limit == 0 {
		return math.MaxInt64
	}
	return min(limit/8, s.memory+limit/2-h.subscriptionMemory.Load())
}

func (s *client) replySubscribe(first byte, id uint16, reasons []byte) {
	if s.session.persistent {
		s.Conn.AwaitState()
	}
	s.Reply(wire.Packet(s.version, first, []byte{byte(id >> 8), byte(id)}, nil, reasons))
}

func (s *client) addSubscription(sub *subscription) error {
	state, v := s.session, s.vhost
	old, exists := state.subscriptions.byFilter.Get(sub.filter)
	switch limit := s.hub.opt.MaxSubscriptions; {
	case sub.sharedQueue != "" && sub.options.NoLocal():
		return wire.Errorf(wire.ProtocolError, "a shared subscription cannot set No Local")
	case exists:
		sub.record, sub.retainedDue, sub.retainedStored = old.record, old.retainedDue, old.retainedStored
	case limit > 0 && state.subscriptions.byFilter.Len() >= limit:
		return wire.Errorf(wire.QuotaExceeded, "the session has %d subscriptions; raise mqtt.max_subscriptions", limit)
	case state.memory+sub.memory(state.id) > s.hub.subscriptionLimit(state):
		return wire.Errorf(wire.QuotaExceeded, "subscriptions would exceed their share of the memory limit; unsubscribe or raise limits.memory")
	}
	if s.bridge && sub.sharedQueue == "" {
		sub.options = sub.options.ForBridge()
	}
	if err := s.grantForGroups(sub); err != nil {
		return err
	}
	bind := s.bind
	if !exists && sub.sharedQueue != "" {
		bind = s.joinShare
	}
	if err := bind(sub); err != nil {
		return err
	}
	sendsRetained := sub.sharedQueue == "" && sub.options.SendRetained(!exists)
	// Clearing the mark costs a second record, so it is set only where a message could be lost.
	if sendsRetained && sub.options.QoS() > 0 && !v.retained.empty() {
		sub.retainedStored = true
	}
	if err := v.saveSubscription(state, sub); err != nil {
		return err
	}
	sub.since = v.retained.version.Load()
	if sendsRetained {
		if sub.retainedDue == nil {
			sub.retainedDue = new(retainedRequest)
			s.enqueue(outgoing{retained: sub.retainedDue})
		}
		sub.retainedDue.passes++
	}
	if sub.retainedDue != nil {
		sub.retainedDue.sub = sub
	}
	s.Lock()
	defer s.Unlock()
	if exists {
		v.removeSubscription(state, old)
	}
	v.addSubscription(state, sub)
	return nil
}

// joinShare is bind for a new member of a shared subscription.
func (s *client) joinShare(sub *subscription) error {
	if e := s.Conn.CheckQueueControl(sub.sharedQueue); e != nil {
		return e
	}
	v := s.vhost
	if err := v.addMember(sub.sharedQueue); err != nil {
		return err
	}
	err := s.bind(sub) // may wait for a backend; the membership keeps the queue meanwhile
	if err != nil {
		s.Channel.Cancel(sub.sharedQueue)
		v.mu.Lock()
		v.leaveShare(sub.sharedQueue, 1)
		v.mu.Unlock()
	}
	return err
}

func (v *vhost) addMember(sharedQueue string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, exists := v.shares.Get(sharedQueue); !exists {
		id, e := v.state.Update(record{Kind: kindShare, Queue: sharedQueue}.encode())
		if e != nil {
			return e
		}
		v.shareOf(sharedQueue).record = id
	}
	v.shareOf(sharedQueue).members++
	return nil
}

// bind creates what a subscription lacks of its queue, consumer and binding.
func (s *client) bind(sub *subscription) (err error) {
	if sub.sharedQueue == "" {
		err = s.consumeOwnQueue(sub.options.QoS())
	} else {
		err = s.consumeShared(sub)
	}
	if err != nil {
		return err
	}
	if e := s.Conn.BindQueue(s.session.queueOf(sub), s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping), nil); e != nil {
		return e
	}
	s.watchSystem(sub)
	return nil
}

// consumeShared checks the topic permission first, because the queue has the messages of other members.
func (s *client) consumeShared(sub *subscription) error {
	e := s.Conn.CheckSubscription(sub.sharedQueue, s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping))
	if e != nil {
		return e
	}
	return s.consume(sub.sharedQueue, sub.sharedQueue, true)
}

// chooseQueue names the queue of a new session. RabbitMQ has another queue for QoS 0, so
// a user may have permissions for that name only.
func (s *client) chooseQueue(state *sessionState) {
	qos0 := state.queueName(qos0Suffix)
	if s.Conn.CheckQueueControl(state.queue) != nil && s.Conn.CheckQueueControl(qos0) == nil {
		state.queue = qos0
	}
}

func (s *client) consumeOwnQueue(qos byte) error {
	state := s.session
	if err := s.maySubscribeWith(qos, state.queue, state); err != nil {
		return err
	}
	return s.consume(state.queue, ownConsumer, state.persistent)
}

func (s *client) consume(queue, tag string, durable bool) error {
	if s.Channel.Consumer(tag) != nil {
		return nil
	}
	declare := broker.QueueDeclare{Name: queue, Durable: durable, Exclusive: !durable}
	if durable { // an existing queue keeps its arguments
		declare.Passive = s.vhost.hasQueue(queue)
		declare.Args = classic
	} else {
		declare.Passive = s.vhost.keepsSessionQueue(queue)
	}
	if _, e := s.Conn.DeclareQueue(&declare); e != nil {
		return e
	}
	consumer, e := s.Channel.Consume(&broker.ConsumeArgs{Queue: queue, Tag: tag})
	if e == nil {
		consumer.Subscriptions = s.bindingsOf(queue)
		s.markIfGrouped(consumer)
		consumer.Start()
		if durable && tag == ownConsumer {
			s.vhost.watchQueue(s.Conn, s.session)
		}
	}
	return endpoint.Err(e)
}

func (s *client) unsubscribe(packet []byte) error {
	var request wire.Subscribe
	if err := request.Decode(s.version, packet); err != nil {
		return err
	}
	var reasons []byte
	cancelsRetained := false
	visit := func(filter string, _ wire.SubscribeOptions) error {
		reason, units := byte(wire.NoSubscriptionExisted), 1
		if sub := s.session.subscriptions.get(filter); sub != nil {
			if err := s.removeSubscription(sub); err != nil {
				return err
			}
			if sub.retainedDue != nil {
				sub.retainedDue.passes = 0
				cancelsRetained = true
			}
			reason = wire.Success
			units = bindUnits
		}
		if s.unbindImported(filter) {
			reason, units = wire.Success, bindUnits
		}
		s.chargeFilter(units, filter)
		if s.version == wire.V5 {
			reasons = append(reasons, reason)
		}
		return nil
	}
	return s.eachFilter(&request, visit, func() error {
		if cancelsRetained {
			s.cancelRetained()
			s.postponed.dropCancelled()
		}
		s.replySubscribe(wire.TypeUnsuback, request.ID, reasons)
		if s.Withheld() {
			s.Notify()
		}
		return nil
	})
}

func (s *client) removeSubscription(sub *subscription) error {
	state, v := s.session, s.vhost
	if sub.sharedQueue != "" {
		s.Channel.Cancel(sub.sharedQueue)
		v.mu.Lock()
		v.leaveShare(sub.sharedQueue, 1)
		v.mu.Unlock()
	} else if !state.subscriptions.sharesBinding(sub) {
		if err := s.unbind(sub); err != nil {
			return err
		}
	}
	v.forget(sub.record)
	s.Lock()
	defer s.Unlock()
	v.removeSubscription(state, sub)
	return nil
}

// unbind needs no permission for a denied subscription, which its client could otherwise never end.
func (s *client) unbind(sub *subscription) error {
	var e *broker.Error
	remove := func(c *broker.Conn) {
		e = c.UnbindQueue(s.session.queue, s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping), nil)
	}
	if !sub.denied {
		remove(s.Conn)
	} else if err := s.vhost.administer(remove); err != nil {
		return err
	}
	return endpoint.Err(e)
}

// cancelRetained removes the requests of ended subscriptions from the backlog.
func (s *client) cancelRetained() {
	ended := func(o outgoing) bool { return o.retained != nil && o.retained.passes == 0 }
	s.Lock()
	defer s.Unlock()
	if len(s.backlog) > 0 && ended(s.backlog[0]) {
		s.retained = nil
	}
	s.Conn.Charge(len(s.backlog))
	s.backlog = slices.DeleteFunc(s.backlog, ended)
}
