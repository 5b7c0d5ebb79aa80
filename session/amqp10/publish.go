package amqp10

import (
	"bytes"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// onMessage handles a complete delivery. It returns only errors that detach the link.
func (l *incomingLink) onMessage(payload []byte) *fault {
	var m wire.Message
	if err := m.Parse(payload); err != nil {
		return faultf(decodeError, "cannot decode message: %v", err)
	}
	if n := m.MetadataSize(); n > maxMetadata {
		return faultf(messageSizeExceeded, "annotations, properties and footer have %d bytes; the maximum is %d", n, maxMetadata)
	}
	if l.management {
		return l.onRequest(m)
	}
	e := l.publish(&m)
	switch {
	case e == nil || l.settled:
	case e.condition == unauthorizedAccess:
	case l.anonymous: // the next message may have a valid address
		l.settle(rejected(e))
		return nil
	default:
		l.settle(released)
	}
	return e
}

// settle reports the outcome of the current delivery, which the broker has not taken.
func (l *incomingLink) settle(outcome wire.Value) {
	l.s.sendDisposition(&wire.Disposition{Receiver: true, First: l.id, Last: l.id, Settled: !l.settlesSecond, State: outcome})
}

func (l *incomingLink) publish(m *wire.Message) *fault {
	s, c := l.s, l.s.c
	exchange, key, e := l.route(m)
	if e != nil {
		return e
	}
	p := &c.publish
	*p = broker.Publish{}
	p.UserID, _ = m.Property(wire.PropUserID).Text()
	attributes := m.Attributes()
	if attributes.HasHeaders && c.opt.MovesTo == "" {
		if p.Keys, e = ccKeys(m.Annotation(wire.AnnotationCC)); e != nil {
			return e
		}
		c.applyDelay(m, exchange, &attributes)
	}
	if !l.settled {
		p.Seq, p.Mandatory = s.expectConfirm(l.id, l.settlesSecond), true
		c.d.Replied()
	}
	p.Msg = c.inbound.Store(m, attributes, exchange, key)
	switch e := s.publish(p); {
	case e == nil:
		s.lastSeq = max(s.lastSeq, p.Seq)
		return nil
	case e.Kind == broker.PreconditionFailed: // another user's user-id
		return faultf(unauthorizedAccess, "%s", e.Text)
	default:
		return refusal(e)
	}
}

func (s *session) publish(p *broker.Publish) *broker.Error {
	if queue := s.c.opt.MovesTo; queue != "" {
		return s.ch.PublishMoved([]byte(queue), p)
	}
	return s.ch.Publish(p)
}

func (l *incomingLink) route(m *wire.Message) (exchange, key []byte, _ *fault) {
	switch c := l.s.c; {
	case c.opt.MovesTo != "":
		x, k := m.Routing()
		c.address = append(append(c.address[:0], x...), k...)
		return c.address[:len(x)], c.address[len(x):], nil
	case l.anonymous:
		to, ok := m.Property(wire.PropTo).Text()
		if !ok {
			return nil, nil, faultf(preconditionFailed, "anonymous terminus requires 'to' address to be set")
		}
		if c.address == nil {
			c.address = make([]byte, 0, 2*message.MaxName)
		}
		n, ok := parseV2(c.address, to)
		if !ok {
			return nil, nil, faultf(preconditionFailed, "bad 'to' address string: %s", to)
		}
		return n.exchange, n.key, nil
	case l.target.bySubject:
		if key = m.Property(wire.PropSubject).Data(); len(key) > message.MaxName {
			return nil, nil, faultf(invalidField, "the subject is the routing key and must not exceed %d bytes", message.MaxName)
		}
		return l.target.exchange, key, nil
	}
	return l.target.exchange, l.target.key, nil
}

func ccKeys(cc wire.Value) ([][]byte, *fault) {
	if cc == nil {
		return nil, nil
	}
	var keys [][]byte
	valid := cc.Type() == wire.TypeList || cc.Type() == wire.TypeArray
	for key := range cc.Elements() {
		valid = valid && key.Type() == wire.TypeString
		keys = append(keys, key.Data())
	}
	if !valid {
		return nil, faultf(invalidField, "the message annotation '%s' must be a list of strings", wire.AnnotationCC)
	}
	return keys, nil
}

var delayPrefix = []byte("x-delay")

// applyDelay honours x-delay and x-delay-until, as annotations or as application properties.
func (c *connection) applyDelay(m *wire.Message, exchange []byte, a *message.Attributes) {
	if !bytes.Contains(m.Annotations, delayPrefix) && !bytes.Contains(m.Application, delayPrefix) {
		return
	}
	p, changed := m.Decode(nil), false
	if p.Headers, changed = c.conn.Delay(exchange, a, p.Headers); changed {
		m.Update(&p, 0)
	}
}
