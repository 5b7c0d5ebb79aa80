package mqtt

import (
	"bytes"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// Deliver sends a message at once if it can. Otherwise the message goes through the backlog.
func (s *client) Deliver(d *broker.Delivery) {
	scratch := endpoint.NewScratch()
	defer scratch.Release()
	p := wire.Publish{Duplicate: d.Redelivered}
	origin := s.toPublish(scratch, d.Msg, &p)
	state, sharedQueue := s.session, ""
	if d.Consumer.Tag != ownConsumer {
		sharedQueue = d.Consumer.Queue
	}
	p.Properties = s.hub.appendExpiry(scratch.Encoded, s.hub.expiryOf(d.Msg))
	matched, excluded := state.applySubscriptions(&p, sharedQueue, origin)
	scratch.Encoded = p.Properties
	if excluded && !matched {
		d.Settled = true
		return
	}
	if d.Consumer.Handle == groupedQueue {
		p.QoS = groupQoS
	}
	size, f := p.Size(s.version), flight{awaits: ackFor(p.QoS), tag: d.Tag}
	if d.Consumer.Tag == ownConsumer {
		f.seq = d.Seq
	}
	awaitsCommit := p.QoS == 2 && (state.persistent || private.Of(d.Msg).Early())
	needsReader := size > s.maxPacket || awaitsCommit || state.needsCheck(sharedQueue, p.Topic)
	if needsReader || s.Withheld() || p.QoS > 0 && state.flights.sent >= s.window {
		if size > s.maxPacket {
			d.Excess = &broker.Excess{Limit: "Maximum Packet Size", Size: size, Max: s.maxPacket, Skipped: true}
		}
		d.Msg.Retain(1)
		later := &wire.Publish{
			QoS: p.QoS, Retain: p.Retain, Duplicate: p.Duplicate,
			Topic: strings.Clone(p.Topic), Properties: bytes.Clone(p.Properties), Payload: d.Msg.Body(),
		}
		if s.backlog = append(s.backlog, outgoing{packet: later, source: d.Msg, flight: f}); !s.Withheld() {
			s.Withhold(true)
			s.Wake()
		}
		return
	}
	if d.Settled = p.QoS == 0; !d.Settled {
		p.ID = state.flights.add(f)
	}
	d.MQTTQoS0 = !state.persistent && state.highestQoS == 0 && sharedQueue == ""
	const aliasSize = 5 // the property, and the growth of two lengths
	if s.aliasLimit > 0 && len(p.Topic) <= maxAliasedTopic && size+aliasSize <= s.maxPacket {
		s.applyAlias(scratch, &p)
	}
	scratch.Frame = p.AppendHead(scratch.Frame[:0], s.version)
	s.StageMessage(scratch.Frame, d.Msg, "")
}

// applySubscriptions sets the QoS, RETAIN flag and subscription identifiers that the matching
// subscriptions ask for. A message that none matches is still delivered, unless it is excluded.
func (s *sessionState) applySubscriptions(p *wire.Publish, sharedQueue, origin string) (matched, excluded bool) {
	qos, keepRetain := byte(0), false
	excluded = p.Topic[0] == '$'
	s.subscriptions.match(sharedQueue, p.Topic, func(sub *subscription) {
		if sub.options.NoLocal() && origin == s.shortID {
			excluded = true
			return
		}
		matched = true
		qos = max(qos, sub.options.QoS())
		keepRetain = keepRetain || sub.options.RetainAsPublished()
		if sub.id != 0 {
			p.Properties = wire.AppendNumber(p.Properties, wire.SubscriptionID, sub.id)
		}
	})
	if !matched { // queued before an UNSUBSCRIBE, or routed by an operator's binding
		qos = s.highestQoS
	}
	p.QoS, p.Retain = min(p.QoS, qos), p.Retain && keepRetain
	return matched, excluded
}

// maxAliasedTopic bounds the memory that a subscriber's aliases hold, in bytes for each.
const maxAliasedTopic = 1024

// applyAlias gives the first topics an alias. Aliases are never reassigned.
func (s *client) applyAlias(scratch *endpoint.Scratch, p *wire.Publish) {
	alias, known := s.sentAliases[p.Topic]
	switch {
	case known:
		p.Topic = ""
	case len(s.sentAliases) == s.aliasLimit:
		return
	default:
		if s.sentAliases == nil {
			s.sentAliases = map[string]uint16{}
		}
		alias = uint16(len(s.sentAliases) + 1)
		s.sentAliases[strings.Clone(p.Topic)] = alias
	}
	scratch.Encoded = wire.AppendNumber(scratch.Encoded, wire.TopicAlias, uint32(alias))
	p.Properties = scratch.Encoded
}

// acknowledge handles PUBACK, PUBREC and PUBCOMP.
func (s *client) acknowledge(first byte, packet []byte) error {
	id, reason, err := wire.DecodeAck(s.version, packet)
	if err != nil {
		return err
	}
	releases, table := first == wire.TypePubrec && reason < wire.Failure, &s.session.flights
	var before flight
	s.Lock()
	if f := table.get(id); f != nil {
		if before = *f; f.awaits == first && releases {
			f.awaits, f.tag, f.message = wire.TypePubcomp, 0, nil
			table.markSent(f)
		} else if f.awaits == first {
			if table.remove(f); len(s.backlog) > 0 {
				s.Wake()
			}
		}
	}
	s.Unlock()
	if before.awaits == first {
		err = s.settle(id, &before, releases, reason >= wire.Failure)
	}
	if releases && before.awaits == 0 {
		s.replyAck(wire.TypePubrel, id, wire.PacketIDNotFound)
	} else if releases && err == nil {
		s.replyAck(wire.TypePubrel, id, wire.Success)
	}
	return err
}

// settle removes an acknowledged message from its queue or from the session.
func (s *client) settle(id uint16, f *flight, releases, rejected bool) error {
	switch {
	case f.tag != 0 && rejected:
		return endpoint.Err(s.Channel.Reject(f.tag, false))
	case f.tag != 0:
		return endpoint.Err(s.Channel.Ack(f.tag, false))
	case f.stored && releases:
		released, e := s.vhost.state.Update(record{Kind: kindReleased, Client: s.session.id, ID: uint32(id)}.encode(), f.record)
		s.Lock()
		defer s.Unlock()
		s.session.flights.get(id).record = released
		return endpoint.Err(e)
	}
	s.vhost.forget(f.record)
	return nil
}
