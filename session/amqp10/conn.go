// Package amqp10 is the AMQP 1.0 state machine. Package session/amqp hands a connection over to it
// when the client sends an AMQP 1.0 protocol header.
//
// An AMQP 1.0 session is one broker.Channel, and a link that receives from a queue is one credited
// broker.Consumer. The broker uses the client's channel numbers and link handles for its own ends.
//
// The connection's reader owns all state, except for fields that are guarded by the outbox lock.
// Those are shared with the broker's Sink calls, which come from any goroutine.
package amqp10

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	transport "github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// Options have the meanings and defaults of the same fields in amqp.Options.
type Options struct {
	FrameMax         uint32
	ChannelMax       uint16
	Heartbeat        time.Duration
	MaxMessageSize   int
	HandshakeTimeout time.Duration
	CloseTimeout     time.Duration
	ClusterName      string
	Version          string
	DefaultVHost     string
	Pauses           *transport.Pauses
	Log              *slog.Logger
	User             *broker.User

	// MovesTo, if not empty, is the queue that receives every publish; see broker.Channel.PublishMoved.
	// A message keeps the exchange and routing key of its annotations, and is not delayed again.
	MovesTo string
}

const (
	maxMetadata = 128 << 10 // bytes of a message's annotations, properties and footer
	maxHandle   = 1023
	maxLinks    = 16384   // per connection
	maxScratch  = 4 << 10 // bytes kept between messages
	connMemory  = 3200    // estimate in bytes, including the idle 0-9-1 session
)

type state uint8

const (
	expectSASLHeader state = iota
	expectSASLInit
	expectSASLResponse
	expectHeader
	expectOpen
	running
	closing // detached: only the client's close is expected
)

// connection is one AMQP 1.0 connection. It implements session.Session and driver.Protocol.
type connection struct {
	d   driver.Driver
	b   *broker.Broker
	opt Options

	state       state
	sentOpen    bool
	info        *broker.ConnInfo // the driver's
	conn        *broker.Conn     // nil before open
	maxFrameIn  uint32
	maxFrameOut int // immutable once running
	sessions    map[uint16]*session
	recent      *session // cache for sessions
	links       int
	keepAlive   *time.Timer
	alarmBytes  int // published since the alarm began

	// Scratch space for publishes.
	inbound wire.Converter
	publish broker.Publish
	address []byte

	// Guarded by the outbox lock.
	outbound  wire.Converter
	head      []byte
	responses int // management responses that are not sent yet

}

// New returns the state machine for a connection whose protocol header has not been consumed yet.
func New(o transport.Outbox, b *broker.Broker, opt Options) transport.Session {
	opt.FrameMax, opt.ChannelMax = cmp.Or(opt.FrameMax, transport.DefaultFrameMax), cmp.Or(opt.ChannelMax, transport.DefaultChannelMax)
	opt.Heartbeat, opt.CloseTimeout = cmp.Or(opt.Heartbeat, transport.DefaultHeartbeat), cmp.Or(opt.CloseTimeout, transport.DefaultCloseTimeout)
	opt.MaxMessageSize, opt.DefaultVHost = cmp.Or(opt.MaxMessageSize, transport.DefaultMaxMessageSize), cmp.Or(opt.DefaultVHost, "/")
	c := &connection{b: b, opt: opt, maxFrameIn: driver.MaxBeforeLogin, maxFrameOut: wire.MinMaxFrameSize}
	c.info = &c.d.Info
	c.d.Init(o, b, c, driver.Config{
		Protocol: broker.ProtocolAMQP10, Memory: connMemory, Advisory: true, AnnouncesMessages: true,
		HandshakeTimeout: opt.HandshakeTimeout, Pauses: opt.Pauses, Log: opt.Log,
	})
	c.info.TimeoutFromLastAck = true
	return c
}

// OnData implements loop.Session.
func (c *connection) OnData(b []byte) (n, want int) { return c.d.OnData(b) }

// Read implements driver.Protocol.
func (c *connection) Read(b []byte, _ int) (n, want int) {
	for !c.d.Stopped() {
		if c.state == closing && !c.sentOpen { // a throttled login waits for its outcome
			return len(b), 0
		}
		rest := b[n:]
		if len(rest) < wire.FrameHeaderSize {
			return n, wire.FrameHeaderSize
		}
		if c.state < expectOpen && c.protocolHeader(string(rest[:len(wire.HeaderAMQP)])) {
			n += len(wire.HeaderAMQP)
			continue
		}
		f, size, err := wire.NextFrame(rest, c.maxFrameIn)
		switch {
		case err != nil:
			c.framingError(err)
			return len(b), 0
		case size > len(rest):
			return n, size
		case len(f.Body) > 0:
			c.frame(&f, rest[:size])
		}
		n += size
	}
	return n, 0
}

func (c *connection) frame(f *wire.Frame, raw []byte) {
	d, fields, payload, err := f.Performative()
	if c.d.Gated() && c.d.Defer(c.classify(f.Channel, d, fields), raw) {
		return
	}
	var e *fault
	switch {
	case c.state == closing:
		if d == wire.DescClose {
			c.d.End()
		}
	case err != nil:
		e = faultf(decodeError, "cannot decode frame: %v", err)
	case c.state < expectHeader && f.Type == wire.FrameSASL:
		e = c.sasl(d, &fields)
	case c.state < expectHeader || f.Type != wire.FrameAMQP:
		e = faultf(framingError, "unexpected frame type %d", f.Type)
	case (c.state == expectOpen) != (d == wire.DescOpen):
		e = faultf(illegalState, "open must be sent once, as the first frame")
	case d == wire.DescOpen:
		e = c.open(&fields)
	case d == wire.DescClose:
		c.d.LogClose()
		c.d.Detach()
		c.send(0, wire.Composite(wire.DescClose))
		c.d.EndAfterClient()
	case d == wire.DescBegin:
		e = c.begin(f.Channel, &fields)
	case c.session(f.Channel) == nil:
		e = faultf(illegalState, "channel %d has no session; send begin first", f.Channel)
	default:
		e = c.recent.frame(d, &fields, payload)
	}
	if e != nil {
		c.fail(e)
	}
}

func (c *connection) session(channel uint16) *session {
	if c.recent == nil || c.recent.channel != channel {
		c.recent = c.sessions[channel]
	}
	return c.recent
}

func (c *connection) classify(channel uint16, d wire.Descriptor, fields wire.Fields) driver.Class {
	if d == wire.DescFlow || d == wire.DescDisposition {
		return driver.Pipelined
	}
	if s := c.session(channel); s != nil && d == wire.DescTransfer {
		switch l, _ := s.link(fields.Uint(0)).(*incomingLink); {
		case l == nil || l.management:
		case l.partial != nil:
			return driver.Content
		default:
			return driver.Publish
		}
	}
	return driver.Barrier
}

// Skip implements driver.Skipper.
func (c *connection) Skip(b []byte) (size, messages int) {
	if len(b) < wire.FrameHeaderSize {
		return 0, 0
	}
	f, size, err := wire.NextFrame(b, c.maxFrameIn)
	if err != nil {
		return len(b), 0
	}
	if size > len(b) || len(f.Body) == 0 {
		return size, 0
	}
	if d, fields, _, err := f.Performative(); err == nil && d == wire.DescTransfer {
		var t wire.Transfer
		t.Decode(&fields)
		if !t.More {
			messages = 1
		}
	}
	return size, messages
}

// framingError closes the connection after the frames that preceded the error.
func (c *connection) framingError(err error) {
	c.d.Fatal(func() {
		c.fail(faultf(framingError, "%v", err))
		c.d.End()
	})
}

// Fail implements driver.Protocol.
func (c *connection) Fail(e *broker.Error) { c.fail(refusal(e)) }

// fail closes the connection because of the client's error.
func (c *connection) fail(e *fault) {
	if c.state < closing {
		c.d.LogEnd(slog.LevelWarn, "connection error", "condition", string(e.condition), "reason", e.description)
		c.sendClose(e)
	}
}

func (c *connection) sendClose(e *fault) {
	if c.state < expectOpen {
		c.d.End()
		return
	}
	if c.state == expectOpen { // close is only valid after open
		c.sendOpen(wire.Symbol("amqp:connection-establishment-failed"), true)
	}
	c.d.AwaitClose(c.opt.CloseTimeout)
	c.send(0, wire.Composite(wire.DescClose, e.value()))
}

// Leaving implements driver.Protocol.
func (c *connection) Leaving() {
	if c.keepAlive != nil {
		c.keepAlive.Stop()
	}
	if c.state == running {
		c.endBrokerTurn()
	}
}

// Left implements driver.Protocol.
func (c *connection) Left() {
	for _, s := range c.sessions {
		s.release()
	}
	c.state, c.sessions, c.recent = closing, nil, nil
}

// OnClose implements loop.Session.
func (c *connection) OnClose(err error) { c.d.OnClose(err) }

// OnDrained implements loop.Session.
func (c *connection) OnDrained() { c.d.OnDrained() }

// OnTick implements loop.Session.
func (c *connection) OnTick(now int64) {
	c.d.OnTick(now)
	if c.d.Alarmed() { // a delivery may have entitled the connection to the publishing reserve
		c.d.Post(c.updateCredit)
	}
}

// EndTurn implements driver.Protocol.
func (c *connection) EndTurn() {
	if c.state != running {
		return
	}
	c.endBrokerTurn()
	if c.d.Alarmed() {
		c.updateCredit()
	}
}

func (c *connection) endBrokerTurn() {
	_, e := c.conn.EndTurn()
	mustSettle(e)
}

// AckTimeout implements driver.Protocol.
func (c *connection) AckTimeout(ch *broker.Channel) {
	s := ch.Sink().(*session)
	if s.ch == nil {
		return
	}
	late, e := ch.Late()
	for ; e != nil && late.Suspends(); late, e = ch.Late() {
		tags, _ := ch.Suspend(late)
		s.reportReleased(tags)
	}
	if e != nil && late.Consumer != nil {
		s.detach(s.links[late.Consumer.Handle], refusal(e))
	}
}

// Shutdown implements driver.Protocol.
func (c *connection) Shutdown(e *broker.Error) {
	reason := refusal(e)
	if e.Kind == broker.ConnectionForced { // RabbitMQ's text
		reason = faultf(connectionForced, `Connection forced: "%s"`, e.Text)
	}
	c.sendClose(reason)
}

// Blocked implements driver.Protocol. An alarm withdraws the credit of publishers, which leaves
// consumers and management requests on the same connection running.
func (c *connection) Blocked(broker.Reason) {
	c.d.Post(func() {
		c.alarmBytes = 0
		c.updateCredit()
	})
}

// Heartbeat implements driver.Protocol.
func (c *connection) Heartbeat() { c.d.Send([]byte(wire.EmptyFrame)) }

// IdleTimeout implements driver.IdleCloser.
func (c *connection) IdleTimeout() {
	c.d.Post(func() {
		c.fail(faultf(resourceLimitExceeded, "no frame received from the client within the idle timeout"))
	})
}

// Expired implements driver.Protocol.
func (c *connection) Expired() { c.d.Expired() }

func (c *connection) send(channel uint16, performative wire.Described) {
	c.d.Write(wire.AppendFrame(nil, wire.FrameAMQP, channel, performative, nil))
}
