package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	// maxMessageSize is the largest body that RabbitMQ or FireMQ can be configured to accept.
	maxMessageSize = 512 << 20
	// HeaderRoom is how far a message's properties may exceed a frame, and its AMQP 1.0 sections the
	// size limit. Brokers and links add headers to messages that were at the limit when published.
	HeaderRoom = 1 << 20
)

var errLargeHeaders = fmt.Errorf("a message has more than %d MiB of headers; set it aside", HeaderRoom>>20)

// TooLarge is the error of a message whose body was not kept, because the destination would refuse it.
type TooLarge struct{ Size, Limit int }

func (e *TooLarge) Error() string {
	return fmt.Sprintf("a message of %d bytes exceeds the destination's limit of %d bytes; raise the limit or set the message aside",
		e.Size, e.Limit)
}

// LimitSize makes a consumer skip the bodies that exceed the result of limit. It must precede the
// first delivery.
func (s *socket) LimitSize(limit func() int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sizeLimit = limit
}

// checkSize returns a TooLarge if a body must be skipped. A body within the budget is always kept, so
// that it can pass later without being requeued.
func (s *socket) checkSize(size, room int) error {
	if size <= maxHeld {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := maxMessageSize
	if s.sizeLimit != nil {
		limit = s.sizeLimit()
	}
	if size-room <= limit {
		return nil
	}
	return &TooLarge{size, limit}
}

// Shed frees a body beyond the budget if the destination has refused m because of its size.
func (s *socket) Shed(m *Message) {
	if len(m.Body) <= maxHeld || !refusesSize(m.Err) {
		return
	}
	m.Incomplete = fmt.Errorf("%w; raise the destination's limit and restart the link, or set the message aside", m.Err)
	m.Body = nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held += m.capacity() - m.size
	m.size = m.capacity()
	s.publish()
	s.room.Signal()
}

// refusesSize recognises the errors of RabbitMQ and FireMQ. AMQP 0-9-1 has no code for this one.
func refusesSize(err error) bool {
	refusal, ok := errors.AsType[*Refusal](err)
	if ok {
		return refusal.Code == amqp.CodePreconditionFailed && strings.Contains(refusal.Text, "message size")
	}
	return strings.Contains(err.Error(), "amqp:link:message-size-exceeded")
}
