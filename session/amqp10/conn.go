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
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	transport "github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// Options are taken from amqp.Options, with the defaults applied.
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
}

const (
	maxLoginFrame = 64 << 10  // bytes; access tokens can be long
	maxMetadata   = 128 << 10 // bytes of a message's annotations, properties and footer
	maxHandle     = 1023
	maxLinks      = 16384   // per connection
	maxScratch    = 4 << 10 // bytes kept between messages
	connMemory    = 3200    // estimate in bytes, including the idle 0-9-1 session
)

type state uint8

const (
	expectSASLHeader state = iota
	expectSASLInit
	expectSASLResponse
	verifying // the login runs in the background
	expectHeader
	expectOpen
	running
	closing // the broker has sent close
	closed
)

// Conn is one AMQP 1.0 connection. It implements loop.Session and driver.Protocol.
type Conn struct {
	d   driver.Driver
	b   *broker.Broker
	opt Options
	log *slog.Logger

	state       state
	info        broker.ConnInfo
	user        *broker.User
	userName    string
	conn        *broker.Conn // nil before open
	opened      time.Time
	maxFrameIn  uint32
	maxFrameOut int    // immutable once running
	pipelined   []byte // input that arrived while verifying
	sessions    map[uint16]*session
	recent      *session // cache for sessions
	links       int
	keepAlive   *time.Timer
	refreshing  bool // a new token is being verified
	alarmBytes  int  // published since the alarm began

	// Scratch space for publishes.
	inbound wire.Converter
	publish broker.Publish
	address []byte

	// Guarded by the outbox lock.
	outbound  wire.Converter
	head      []byte
	responses int // management responses that are not sent yet

	hasQueueTargets atomic.Bool
	queuesDeleted   uint64 // at the last tick; owned by OnTick
}

// New returns the state machine for a connection whose protocol header has not been consumed yet.
func New(o transport.Outbox, b *broker.Broker, opt Options) *Conn {
	c := &Conn{b: b, opt: opt, log: opt.Log, maxFrameIn: maxLoginFrame, maxFrameOut: wire.MinMaxFrameSize}
	c.d.Init(o, b, c, true, opt.Pauses)
	c.d.SetDeadline(&driver.Deadline{After: opt.HandshakeTimeout})
	c.info = broker.ConnInfo{
		Protocol: broker.ProtocolAMQP10, Name: o.RemoteAddr().String() + " -> " + o.LocalAddr().String(),
		Remote: o.RemoteAddr(), Local: o.LocalAddr(), Memory: connMemory,
	}
	return c
}

// OnData implements loop.Session.
func (c *Conn) OnData(b []byte) (n, want int) {
	if c.d.Discarding() {
		return len(b), 0
	}
	c.d.BeginRead()
	n, want = c.frames(b)
	c.EndTurn()
	if e := c.d.Buffer(len(b)-n, want); e != nil {
		c.fail(refusal(e))
	}
	c.d.EndRead(want)
	return n, want
}

// frames executes the complete frames of b.
func (c *Conn) frames(b []byte) (n, want int) {
	for c.state != closed {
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
		case c.state == verifying:
			c.keepPipelined(rest[:size])
		case len(f.Body) > 0:
			c.frame(&f, rest[:size])
		}
		n += size
	}
	return len(b), 0
}

func (c *Conn) frame(f *wire.Frame, raw []byte) {
	d, fields, payload, err := f.Performative()
	if c.d.Gated() && c.d.Defer(c.classify(f.Channel, d, fields), raw) {
		return
	}
	var e *fault
	switch {
	case c.state == closing:
		if d == wire.DescClose {
			c.finish()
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
		c.logEvent(slog.LevelInfo, "connection closed", "duration", time.Since(c.opened).Round(time.Millisecond))
		c.quiesce()
		c.send(0, wire.Composite(wire.DescClose))
		c.finish()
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

func (c *Conn) session(channel uint16) *session {
	if c.recent == nil || c.recent.channel != channel {
		c.recent = c.sessions[channel]
	}
	return c.recent
}

func (c *Conn) classify(channel uint16, d wire.Descriptor, fields wire.Fields) driver.Class {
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

// framingError closes the connection after the frames that preceded the error.
func (c *Conn) framingError(err error) {
	if c.d.Waiting() {
		c.d.Fatal(func() { c.framingError(err) })
		return
	}
	c.fail(faultf(framingError, "%v", err))
	c.finish()
}

// fail closes the connection because of the client's error.
func (c *Conn) fail(e *fault) {
	if c.state < closing {
		c.logFault("connection error", e)
		c.sendClose(e)
	}
}

func (c *Conn) sendClose(e *fault) {
	if c.state < expectOpen {
		c.finish()
		return
	}
	if c.state == expectOpen { // close is only valid after open
		c.sendOpen(wire.Symbol("amqp:connection-establishment-failed"), true)
	}
	c.quiesce()
	c.d.SetDeadline(&driver.Deadline{After: c.opt.CloseTimeout, Max: 6 * c.opt.CloseTimeout})
	c.send(0, wire.Composite(wire.DescClose, e.value()))
}

// quiesce ends all sessions. The broker calls no Sink method afterwards.
func (c *Conn) quiesce() {
	c.d.Detach()
	if c.keepAlive != nil {
		c.keepAlive.Stop()
	}
	if c.state == running {
		c.endBrokerTurn()
		c.conn.Quiesce()
		for _, s := range c.sessions {
			s.release()
		}
		c.sessions, c.recent = nil, nil
	}
	c.state = max(c.state, closing)
}

func (c *Conn) finish() {
	c.leave()
	c.d.CloseAfterFlush()
}

func (c *Conn) leave() {
	c.quiesce()
	c.state = closed
	c.d.SetDeadline(nil)
	if c.conn != nil {
		c.conn.Close()
	}
}

// OnClose implements loop.Session.
func (c *Conn) OnClose(err error) {
	if c.state == running {
		c.logEvent(slog.LevelWarn, "connection lost", "error", err, "duration", time.Since(c.opened).Round(time.Millisecond))
	}
	c.leave()
}

// OnDrained implements loop.Session.
func (c *Conn) OnDrained() { c.d.Drained() }

// OnTick implements loop.Session.
func (c *Conn) OnTick(now int64) {
	c.d.Tick(now)
	if c.d.Alarmed() { // a delivery may have entitled the connection to the publishing reserve
		c.post(c.updateCredit)
	}
	if n := c.b.Counters().QueuesDeleted.Load(); n != c.queuesDeleted && c.hasQueueTargets.Load() {
		c.queuesDeleted = n
		c.post(c.checkTargets)
	}
}

// post runs f as a turn of the reader, unless the connection closes first. The outbox is unlocked.
func (c *Conn) post(f func()) {
	c.d.Do(func() {
		if c.state == running {
			f()
			c.EndTurn()
		}
	})
}

// Replay implements driver.Protocol.
func (c *Conn) Replay(frames []byte) { c.frames(frames) }

// EndTurn implements driver.Protocol.
func (c *Conn) EndTurn() {
	if c.state != running {
		return
	}
	if c.endBrokerTurn(); c.d.Alarmed() {
		c.updateCredit()
	}
}

func (c *Conn) endBrokerTurn() {
	_, e := c.conn.EndTurn()
	mustSettle(e)
}

// AckTimeout implements driver.Protocol.
func (c *Conn) AckTimeout(ch *broker.Channel) {
	s := ch.Sink().(*session)
	if s.ch == nil {
		return
	}
	if late, e := ch.Late(); e != nil && late.Consumer != nil {
		s.detach(s.links[late.Consumer.Handle], refusal(e))
		c.EndTurn()
	}
}

// Shutdown implements driver.Protocol.
func (c *Conn) Shutdown(e *broker.Error) {
	if c.state < closing {
		c.logEvent(slog.LevelInfo, "connection closed by the broker", "reason", e.Text)
		c.sendClose(refusal(e))
	}
}

// Blocked implements driver.Protocol. An alarm withdraws the credit of publishers, which leaves
// consumers and management requests on the same connection running.
func (c *Conn) Blocked(broker.Reason) {
	c.post(func() {
		c.alarmBytes = 0
		c.updateCredit()
	})
}

// Heartbeat implements driver.Protocol.
func (c *Conn) Heartbeat() {
	c.d.Lock()
	c.d.Put(append(c.d.Tail(len(wire.EmptyFrame)), wire.EmptyFrame...))
	if c.d.Unlock() {
		c.d.Flush()
	}
}

// IdleTimeout implements driver.IdleCloser.
func (c *Conn) IdleTimeout() {
	c.post(func() {
		c.fail(faultf(resourceLimitExceeded, "no frame received from the client within the idle timeout"))
	})
}

var errTimeout = errors.New("timed out waiting for the peer")

// Expired implements driver.Protocol.
func (c *Conn) Expired() { c.d.Abort(errTimeout) }

func (c *Conn) send(channel uint16, performative wire.Described) {
	c.write(wire.AppendFrame(nil, wire.FrameAMQP, channel, performative, nil))
}

// write stages bytes. The transport flushes after each call on the reader.
func (c *Conn) write(b []byte) {
	c.d.Replied()
	c.d.Lock()
	c.d.Put(append(c.d.Tail(len(b)), b...))
	c.d.Unlock()
}
