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
// fail, because the event loop serves no other client meanwhile.
const maxSubscribeMemory = 64 << 20

func (s *client) subscribe(packet []byte) error {
	var request wire.Subscribe
	if err := request.Decode(s.version, packet); err != nil {
		return err
	}
	id, _ := request.Properties.Number(wire.SubscriptionID)
	limit, requested := s.hub.subscriptionLimit(s.session), int64(0)
	var reasons []byte
	logged := false
	s.Withhold(true) // SUBACK and retained messages go first
	for filter, options := range request.Filters() {
		err := errPacketSubscriptions
		if requested < maxSubscribeMemory {
			sub, valid := s.hub.newSubscription(strings.Clone(filter), options, id)
			requested += sub.memory(s.session.id)
			err = errInvalidShare
			if valid {
				err = s.addSubscription(sub, limit)
			}
		}
		if err == nil {
			reasons = append(reasons, options.QoS())
			continue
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
	}
	s.replySubscribe(wire.TypeSuback, request.ID, reasons)
	s.Notify()
	return nil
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
	free := limit / 2
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, v := range h.vhosts {
		free -= v.subscriptionMemory.Load()
	}
	return min(limit/8, s.memory+free)
}

func (s *client) replySubscribe(first byte, id uint16, reasons []byte) {
	if s.session.persistent {
		s.Conn.AwaitState()
	}
	s.Reply(wire.Packet(s.version, first, []byte{byte(id >> 8), byte(id)}, nil, reasons))
}

func (s *client) addSubscription(sub *subscription, memoryLimit int64) error {
	state, v := s.session, s.vhost
	old, exists := state.subscriptions.byFilter[sub.filter]
	switch limit := s.hub.opt.MaxSubscriptions; {
	case sub.sharedQueue != "" && sub.options.NoLocal():
		return wire.Errorf(wire.ProtocolError, "a shared subscription cannot set No Local")
	case exists:
		sub.record, sub.retainedDue = old.record, old.retainedDue
	case limit > 0 && len(state.subscriptions.byFilter) >= limit:
		return wire.Errorf(wire.QuotaExceeded, "the session has %d subscriptions; raise mqtt.max_subscriptions", limit)
	case state.memory+sub.memory(state.id) > memoryLimit:
		return wire.Errorf(wire.QuotaExceeded, "subscriptions would exceed their share of the memory limit; unsubscribe or raise limits.memory")
	}
	if s.bridge && sub.sharedQueue == "" {
		sub.options = sub.options.ForBridge()
	}
	bind := s.bind
	if !exists && sub.sharedQueue != "" {
		bind = s.joinShare
	}
	if err := bind(sub); err != nil {
		return err
	}
	if err := v.saveSubscription(state, sub); err != nil {
		return err
	}
	sub.since = v.retained.version.Load()
	if sub.sharedQueue == "" && sub.options.SendRetained(!exists) {
		sub.retainedDue++
		if sub.retainedDue == 1 { // one element serves all requests, which bounds the backlog
			s.enqueue(outgoing{retainedFor: sub.filter})
		}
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
	if v.shares[sharedQueue] == nil {
		id, e := v.state.Update(record{Kind: kindShare, Queue: sharedQueue}.encode())
		if e != nil {
			return e
		}
		v.shareOf(sharedQueue).record = id
	}
	v.shares[sharedQueue].members++
	return nil
}

// bind creates what a subscription lacks of its queue, consumer and binding.
func (s *client) bind(sub *subscription) (err error) {
	if sub.sharedQueue == "" {
		err = s.consumeOwnQueue(sub.options.QoS())
	} else {
		err = s.consume(sub.sharedQueue, sub.sharedQueue, true)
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
	}
	if _, e := s.Conn.DeclareQueue(&declare); e != nil {
		return e
	}
	consumer, e := s.Channel.Consume(&broker.ConsumeArgs{Queue: queue, Tag: tag})
	if e == nil {
		consumer.Subscriptions = s.bindingsOf(queue)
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
	cancelsRetained := false
	for filter := range request.Filters() {
		reason := byte(wire.NoSubscriptionExisted)
		if sub := s.session.subscriptions.byFilter[filter]; sub != nil {
			cancelsRetained = cancelsRetained || sub.retainedDue > 0
			if err := s.removeSubscription(sub); err != nil {
				return err
			}
			reason = wire.Success
		}
		if s.version == wire.V5 {
			reasons = append(reasons, reason)
		}
	}
	if cancelsRetained {
		s.cancelRetained()
	}
	s.replySubscribe(wire.TypeUnsuback, request.ID, reasons)
	return nil
}

func (s *client) removeSubscription(sub *subscription) error {
	state, v := s.session, s.vhost
	if sub.sharedQueue != "" {
		s.Channel.Cancel(sub.sharedQueue)
		v.mu.Lock()
		v.leaveShare(sub.sharedQueue, 1)
		v.mu.Unlock()
	} else if !state.subscriptions.sharesBinding(sub) {
		if e := s.Conn.UnbindQueue(state.queue, s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping), nil); e != nil {
			return e
		}
	}
	v.forget(sub.record)
	s.Lock()
	defer s.Unlock()
	v.removeSubscription(state, sub)
	return nil
}

// cancelRetained removes the requests of ended subscriptions from the backlog.
func (s *client) cancelRetained() {
	ended := func(o outgoing) bool {
		return o.retainedFor != "" && s.session.subscriptions.byFilter[o.retainedFor] == nil
	}
	s.Lock()
	defer s.Unlock()
	if len(s.backlog) > 0 && ended(s.backlog[0]) {
		s.retained = nil
	}
	s.backlog = slices.DeleteFunc(s.backlog, ended)
}
