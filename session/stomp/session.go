// Package stomp serves STOMP 1.0, 1.1 and 1.2 with RabbitMQ's destinations. Messages get AMQP 0-9-1
// properties on arrival. An error ends the connection, as the standard requires, unless it only
// reports that a subscription is gone.
package stomp

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"sync"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
	"github.com/firemq/firemq/session/internal/endpoint"
)

var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}

// client is one network connection.
type client struct {
	endpoint.Endpoint
	release string // the broker's version

	// Set during CONNECT and immutable afterwards.
	version wire.Version
	id      string

	// Owned by the reader.
	declared     map[string]struct{} // queues that SEND has declared
	replyQueues  map[string]string   // by /temp-queue/ destination
	transactions map[string]*transaction
}

// New returns the session of a connection whose sending side is o. opt must not change afterwards.
func New(o session.Outbox, b *broker.Broker, opt *session.Options, release string) session.Session {
	s := &client{release: release, replyQueues: map[string]string{}, transactions: map[string]*transaction{}}
	s.ReportsCancel = true
	s.Start(o, b, opt, s, "STOMP", subprotocols)
	s.PreferText()
	return &s.Endpoint
}

// Measure implements endpoint.Protocol, as do the other exported methods.
func (s *client) Measure(b []byte, seen int) (int, driver.Class, error) {
	class, limit := driver.Pipelined, s.MaxBody()
	switch {
	case wire.IsHeartbeat(b):
		class = driver.Heartbeat
	case s.Channel == nil:
		limit = driver.MaxBeforeLogin
	case bytes.HasPrefix(b, []byte("SEND")):
		class = driver.Publish
	}
	size, err := wire.Measure(b, seen, limit)
	return size, class, err
}

var frames = sync.Pool{New: func() any { return new(wire.Frame) }}

func (s *client) Handle(b []byte) error {
	if wire.IsHeartbeat(b) {
		return nil
	}
	f := frames.Get().(*wire.Frame)
	err := f.Decode(b, s.version)
	if err == nil {
		err = s.dispatch(f, b)
	}
	if err != nil && f.Get("receipt") != "" {
		err = &receiptError{err, strings.Clone(f.Get("receipt"))}
	}
	if _, ok := errors.AsType[harmlessError](err); ok {
		s.Reply(s.Goodbye(err))
		err = nil
	}
	f.Reset()
	frames.Put(f)
	return err
}

func (s *client) dispatch(f *wire.Frame, encoded []byte) (err error) {
	if connects := f.Command == "CONNECT" || f.Command == "STOMP"; connects && s.Channel == nil {
		return s.connect(f)
	} else if connects || s.Channel == nil {
		return wire.Errorf("Illegal command", "CONNECT must be the first frame, and be sent only once")
	}
	var room [96]byte
	var receipt []byte
	if id, ok := f.Lookup("receipt"); ok {
		receipt = wire.AppendFrame(room[:0], s.version, "RECEIPT", "", "receipt-id", id)
	}
	_, deferred := f.Lookup("transaction")
	switch command := f.Command; {
	case deferred && command == "SEND":
		return s.addToTransaction(f, encoded, receipt)
	case deferred && (command == "ACK" || command == "NACK"):
		err = s.addToTransaction(f, encoded, nil)
	case command == "SEND":
		return s.send(f, receipt)
	case command == "ACK" || command == "NACK":
		err = s.acknowledge(f)
	case command == "SUBSCRIBE":
		return s.subscribe(f, receipt)
	case command == "UNSUBSCRIBE":
		err = s.unsubscribe(f)
	case command == "BEGIN":
		err = s.begin(f)
	case command == "COMMIT" || command == "ABORT":
		err = s.endTransaction(f)
	case command != "DISCONNECT":
		err = wire.Errorf("Bad command", "unknown command %q", command)
	}
	if err == nil && receipt != nil {
		err = endpoint.Err(s.Channel.AwaitSettlements())
	}
	if err == nil && f.Command == "DISCONNECT" {
		s.Finish([]byte(string(receipt))) // a copy that keeps room on the stack
	} else if err == nil && receipt != nil {
		s.Reply(receipt)
	}
	return err
}

// receiptError is the failure of a frame that asked for a receipt.
type receiptError struct {
	error
	receipt string
}

func (e *receiptError) Unwrap() error { return e.error }

// harmlessError is reported without ending the connection.
type harmlessError struct{ error }

func (e harmlessError) Unwrap() error { return e.error }

// errorNames are the message headers that RabbitMQ gives the broker's errors.
var errorNames = map[broker.Kind]string{
	broker.NotFound: "not_found", broker.AccessRefused: "access_refused", broker.ExclusiveUse: "access_refused",
	broker.ResourceLocked: "resource_locked", broker.PreconditionFailed: "precondition_failed",
	broker.NotAllowed: "not_allowed", broker.NotImplemented: "not_implemented",
	broker.ResourceError: "resource_error", broker.ConnectionForced: "connection_forced",
}

func (s *client) Goodbye(err error) []byte {
	message, detail := "Processing error", err.Error()
	if e, ok := errors.AsType[*wire.Error](err); ok {
		message, detail = e.Message, e.Detail
	} else if e, ok := errors.AsType[*broker.Error](err); ok && s.Channel != nil {
		if name, named := errorNames[e.Kind]; named {
			message, detail = name, strings.ToUpper(name)+" - "+detail
		}
	} else if ok {
		message = "Bad CONNECT"
		hasCause := strings.Contains(detail, "': ") // a limit or a tag, after the user's name
		if e.Kind == broker.NotAllowed && !hasCause {
			detail += "; the host header names the vhost"
		}
	}
	if e, ok := errors.AsType[*receiptError](err); ok {
		return s.errorFrame(message, detail, "receipt-id", e.receipt)
	}
	return s.errorFrame(message, detail)
}

func (s *client) errorFrame(message, detail string, extra ...string) []byte {
	detail += "\n"
	headers := []string{"message", message, "content-type", "text/plain", "version", "1.0,1.1,1.2", "content-length", strconv.Itoa(len(detail))}
	return wire.AppendFrame(nil, s.version, "ERROR", detail, append(headers, extra...)...)
}

// Refused reports a full queue to a sender that waits for a receipt or sent a persistent message.
func (s *client) Refused(reply []byte, cause *broker.Error) error {
	var f wire.Frame
	if at := bytes.Index(reply, []byte("RECEIPT\n")); at >= 0 && f.Decode(reply[at:len(reply)-1], s.version) == nil {
		return &receiptError{cause, strings.Clone(f.Get("receipt-id"))}
	}
	return cause
}

// Cancelled keeps the connection, which often carries the subscriptions of many users.
func (s *client) Cancelled(c *broker.Consumer, cause *broker.Error) error {
	s.Stage(s.errorFrame("Server cancelled subscription", cause.Text, "subscription", c.Tag[len(tagByID):]))
	return nil
}

// Continue restarts deliveries after the receipt of a SUBSCRIBE.
func (s *client) Continue() error {
	s.Withhold(false)
	s.Conn.Drained()
	return nil
}

func (s *client) KeepAlive() { s.Stage([]byte{'\n'}) }

// STOMP has no mandatory messages, and no state beyond that of its channel.

func (*client) Unroutable([]byte) {}
func (*client) Discarded([]byte)  {}
func (*client) Leaving()          {}
func (*client) Left()             {}
