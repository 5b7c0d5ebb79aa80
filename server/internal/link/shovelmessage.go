package link

import (
	"strings"
	"time"

	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

const shovelledCC = "x-shovelled-cc"

// rewriter is the state with which a shovel prepares messages.
type rewriter struct {
	editor
	converter wire.Converter
	buffer    []byte // changes places with the body of a converted message

	destDelays     bool // the destination honours x-delay on every exchange
	destIsRabbitMQ bool

	hop         []table.Value // the shovel's entry in x-shovelled
	annotations table.Table   // the same for an AMQP 1.0 destination
}

// describeHop runs when both endpoints are known.
func (s *shovel) describeHop() {
	d, by := s.describe(), s.w.host.Broker.ClusterName()
	hop := table.Table{text("shovelled-by", by), text("shovel-type", d.Type), text("shovel-name", d.Name)}
	for _, f := range []table.Field{
		text("shovel-vhost", d.VHost), text("src-uri", d.SrcURI), text("dest-uri", d.DestURI),
		text("src-address", d.SrcAddress), text("src-queue", d.SrcQueue),
		text("src-exchange", valueOr(d.SrcExchange, "")), text("src-exchange-key", valueOr(d.SrcExchangeKey, "")),
		text("dest-queue", d.DestQueue),
		text("dest-exchange", valueOr(d.DestExchange, "")), text("dest-exchange-key", valueOr(d.DestExchangeKey, "")),
	} {
		if f.Value.Str != "" {
			hop = append(hop, f)
		}
	}
	s.hop = []table.Value{table.TableValue(hop)}
	s.annotations = nil
	if s.config.ForwardHeaders {
		s.annotations = table.Table{text("x-opt-shovelled-by", by), text("x-opt-shovel-type", d.Type), text("x-opt-shovel-name", d.Name)}
	}
}

func (s *shovel) prepare(m *client.Message) {
	m.Offset = noOffset
	if s.config.Source.Protocol == linkdef.AMQP10 {
		s.prepareAMQP10(m)
		return
	}
	if !s.load(m) {
		s.prepareMalformed(m)
		return
	}
	s.noteLifetime(s.Has&table.HasExpiration != 0, s.DeliveryMode == persistent.DeliveryMode)
	s.position.delivered(m, s.Headers, s.config.ConsumerArgs)
	if s.config.Dest.Protocol == linkdef.AMQP10 {
		s.convertToAMQP10(m)
	} else {
		s.rewrite(m)
	}
}

func (s *shovel) noteLifetime(hasTTL, durable bool) {
	if hasTTL && !s.sawTTL.Load() {
		s.sawTTL.Store(true)
	}
	if !durable && !s.sawTransient.Load() {
		s.sawTransient.Store(true)
	}
}

// prepareMalformed passes on an AMQP 0-9-1 message whose properties cannot be read.
func (s *shovel) prepareMalformed(m *client.Message) {
	s.Properties = persistent
	if s.config.Dest.Protocol == linkdef.AMQP10 {
		s.convertToAMQP10(m)
	} else {
		s.route(m)
	}
}

var persistent = table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}

// prepareAMQP10 prepares a delivery from an AMQP 1.0 source. Invalid sections are passed on as they
// are, which for AMQP 0-9-1 means as a body.
func (s *shovel) prepareAMQP10(m *client.Message) {
	var view wire.Message
	valid := view.Parse(m.Body) == nil
	s.noteLifetime(view.HasTTL, view.Durable)
	toAMQP10 := s.config.Dest.Protocol == linkdef.AMQP10
	switch {
	case toAMQP10 && valid:
		s.encodeAMQP10(m, &view)
	case toAMQP10:
	case valid:
		exchange, key := view.Routing()
		setRouting(m, exchange, key)
		s.Properties = view.Decode(s.Headers[:0])
		s.rewrite(m)
		s.replaceBody(m, view.AppendBody(s.buffer))
	default:
		s.Properties = persistent
		s.rewrite(m)
	}
}

// rewrite applies the definition to m and its loaded properties, for an AMQP 0-9-1 destination.
func (s *shovel) rewrite(m *client.Message) {
	c := s.config
	if c.Dest.Queue != "" && !c.KeepRouting {
		s.confineToQueue(shovelledCC)
	}
	if c.Dest.Queue != "" && s.destDelays {
		s.markDue()
	}
	for _, override := range c.Overrides {
		override(&s.Properties)
	}
	if c.ForwardHeaders {
		s.prepend("x-shovelled", s.hop)
	}
	if c.TimestampHeader {
		s.Headers.Set("x-shovelled-timestamp", table.IntValue(time.Now().Unix()))
	}
	s.route(m)
	s.store(m)
}

func (s *shovel) route(m *client.Message) {
	dest := &s.config.Dest
	switch {
	case s.config.KeepRouting:
	case dest.Queue != "":
		setRouting(m, "", dest.Queue)
	default:
		setRouting(m, valueOr(dest.Exchange, borrow(m.Exchange)), valueOr(dest.Key, borrow(m.Key)))
	}
	// RabbitMQ's delayed-message exchange also returns the messages that it keeps.
	keptForLater := s.destIsRabbitMQ && len(m.Exchange) > 0 && s.delay() > 0
	m.Mandatory = s.config.Confirm && !keptForLater
}

func (s *shovel) convertToAMQP10(m *client.Message) {
	var view wire.Message
	s.converter.Convert(&view, s.Properties, m.Body)
	s.encodeAMQP10(m, &view)
}

// encodeAMQP10 makes a view the body of m, with the shovel's annotations.
func (s *shovel) encodeAMQP10(m *client.Message, view *wire.Message) {
	set := s.annotations
	if s.config.TimestampHeader {
		set = append(set, table.Field{Name: "x-opt-shovelled-timestamp", Value: table.IntValue(time.Now().UnixMilli())})
	}
	if s.config.Source.Protocol != linkdef.AMQP10 {
		set = append(set, text("x-exchange", borrow(m.Exchange)), text("x-routing-key", borrow(m.Key)))
	}
	// A queue's address is the default exchange, which would copy the message to the queues of x-cc.
	if cc := view.Annotation(wire.AnnotationCC); cc != nil && !s.config.KeepRouting && !strings.HasPrefix(s.config.Dest.Address, "/exchange") {
		set = append(set, table.Field{Name: wire.AnnotationCC, Value: table.VoidValue()}, table.Field{Name: shovelledCC, Value: cc.Field()})
	}
	s.replaceBody(m, view.AppendForwarded(s.buffer, set))
	s.annotations = set[:len(s.annotations)] // keeps the capacity
}

// replaceBody takes a body that was appended to s.buffer.
func (s *shovel) replaceBody(m *client.Message, body []byte) {
	const maxKept = 64 << 10
	s.buffer, m.Body = m.Body[:0], body
	if cap(s.buffer) > maxKept {
		s.buffer = nil
	}
}
