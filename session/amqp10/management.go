package amqp10

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	transport "github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// The /management node takes HTTP-style requests on one link and responds on the link of the same
// name in the other direction.
const (
	maxRequest   = 64 << 10 // bytes
	maxResponses = 256      // per connection, waiting for credit or for the session window
)

func (l *incomingLink) pair() *outgoingLink {
	for _, other := range l.s.links {
		if out, ok := other.(*outgoingLink); ok && out.management && out.name == l.name {
			return out
		}
	}
	return nil
}

func (l *incomingLink) onRequest(m wire.Message) *fault {
	c, out := l.s.c, l.pair()
	c.d.Lock()
	waiting := c.responses
	c.d.Unlock()
	body, err := m.BodyValue()
	switch {
	case err != nil:
		return faultf(decodeError, "cannot decode the request body: %v", err)
	case out == nil:
		return faultf(preconditionFailed, "attach a receiving link named '%s' to %s before sending requests", l.name, managementAddress)
	case !m.Property(wire.PropReplyTo).Is("$me"):
		return faultf(invalidField, "the reply-to of a management request must be '$me'")
	case waiting >= maxResponses:
		return faultf(resourceLimitExceeded, "%d management responses wait to be sent; grant link credit", waiting)
	}
	if !l.settled {
		l.settle(accepted)
	}
	// The broker keeps names and arguments, so nothing may alias the input.
	id, body := wire.Value(bytes.Clone(m.Property(wire.PropMessageID))), bytes.Clone(body)
	method, path := string(m.Property(wire.PropSubject).Data()), string(m.Property(wire.PropTo).Data())
	if method == "PUT" && path == "/auth/tokens" {
		c.refreshToken(string(body.Data()), func(r response) { out.respond(id, r) })
		return nil
	}
	l.serve(out, id, method, path, body)
	return nil
}

func (l *incomingLink) serve(out *outgoingLink, id wire.Value, method, path string, body wire.Value) {
	c := l.s.c
	for _, s := range c.sessions { // message counts include what the client has already settled
		if s.ch != nil {
			mustSettle(s.ch.Flush())
		}
	}
	r := c.serve(method, path, body)
	if r.status == statusPostponed {
		c.d.Later(func() {
			if l.s.ch != nil {
				l.serve(out, id, method, path, body)
			}
		})
		return
	}
	if r.status == statusUnauthorized { // RabbitMQ's clients expect the session to end
		l.s.fail(faultf(unauthorizedAccess, "%s", r.body))
		return
	}
	if r.status >= statusBadRequest && r.status != statusNotFound {
		c.d.Log(slog.LevelWarn, "management request refused", "request", transport.Clip(method+" "+path), "status", r.status, "reason", r.body)
	}
	out.respond(id, r)
}

// respond sends a response once the request's changes are durable.
func (l *outgoingLink) respond(id wire.Value, r response) {
	s := l.s
	if s.ch == nil {
		return
	}
	if text, ok := r.body.(string); ok {
		r.body = strings.ToValidUTF8(text, "?")
	}
	b := wire.Append(nil, wire.Composite(wire.DescProperties, nil, nil, nil, strconv.Itoa(r.status), nil, id))
	b = wire.Append(b, wire.Described{Descriptor: wire.DescApplicationProperties, Value: wire.Map{"http:response", "1.1"}})
	b = wire.Append(b, wire.Described{Descriptor: wire.DescValue, Value: r.body})
	s.c.d.Replied()
	s.c.d.Lock()
	s.answers.push(l)
	s.c.responses++
	s.c.d.Unlock()
	if !s.ch.Answer(b) {
		s.c.d.Lock()
		s.Answer(b)
		s.c.d.Unlock()
	}
}

// Answer implements broker.Sink.
func (s *session) Answer(response []byte) {
	l := s.answers.pop()
	if uint64(len(response)) > l.maxSize {
		l.detachLater(faultf(messageSizeExceeded, "the response (%d bytes) exceeds the link's max-message-size", len(response)))
	}
	if l.ended {
		s.c.responses--
		return
	}
	l.responses.push(response)
	l.sendResponses()
}

// sendResponses uses the credit of a management link. The outbox is locked.
func (l *outgoingLink) sendResponses() {
	for l.responses.len() > 0 && l.count != l.limit {
		l.s.c.responses--
		l.s.send(&outgoing{link: l, parts: [3][]byte{partHead: l.responses.pop()}})
	}
}

// refreshToken closes the connection if the token is refused, as AMQP 0-9-1's update-secret does.
func (c *connection) refreshToken(token string, respond func(response)) {
	c.d.Refresh(driver.Credentials{Password: token}, func(e *broker.Error) {
		switch {
		case e == driver.ErrRefreshing:
			respond(response{statusConflict, e.Text})
		case e != nil:
			c.sendClose(faultf(unauthorizedAccess, "the new token was refused; see the broker's log"))
		case c.conn.CheckVHost() != nil:
			c.fail(faultf(unauthorizedAccess, "%s", c.conn.CheckVHost().Text))
		default:
			respond(response{status: statusNoContent})
			c.recheckSenders()
		}
	})
}

// recheckSenders ends the sessions with a link whose target the user may no longer publish to.
func (c *connection) recheckSenders() {
	for l := range c.incomingLinks {
		if l.management || l.anonymous || l.s.ch == nil {
			continue
		}
		if e := c.conn.CheckPublish(string(l.target.exchange)); e != nil && e.IsPermission() {
			l.s.fail(refusal(e))
		}
	}
}
