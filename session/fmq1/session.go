// Package fmq1 speaks the FireMQ protocol (spec/protocol.md) for one connection: bytes in, broker
// calls, bytes out. It knows no socket.
//
// A Session is driven by its transport through the methods On... and calls the broker as one
// connection with one channel that always has confirms on. The broker answers through two views of
// the same Session: peer, the sending side and the reading switch, and sink, what a channel is sent.
// They come from any goroutine and touch only what is guarded by the outbox or atomic.
package fmq1

import (
	"log/slog"
	"math"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// Options configure a Session; the zero value is a server with the documented defaults.
type Options struct {
	MaxFrame  uint32        // largest frame accepted after welcome, in bytes; 0: 16 MiB
	Heartbeat time.Duration // the server's wish, whole seconds; 0: 60 s, negative: none
	Version   string        // of the server, for welcome
	// MaxMessageSize is the largest body in bytes, refused with 406 beyond; 0: what a frame holds.
	MaxMessageSize int
	// HandshakeTimeout is how long a connection may take until its hello passed; 0: 10 s. The peer
	// feels it.
	HandshakeTimeout time.Duration
	Now              func() int64 // Unix nanoseconds, as in OnTick; nil: the monotonic clock
	// Framed says that the transport keeps frames apart and sends no preface (WebSocket). The bytes a
	// session gets and gives still carry len: the transport adds and removes it.
	Framed bool
	// VHost is where a client goes whose hello names none (the vhost parameter of a WebSocket's URL);
	// empty: "/".
	VHost string
	// NoCompression declines the capability zstd.
	NoCompression bool

	Pauses *session.Pauses // counts why connections were paused; nil: nobody asks

	Log *slog.Logger // nil: discarded
}

const (
	// keptScratch is how large a scratch buffer an idle connection may keep.
	keptScratch = 4096
	// sessionMemory is about what a session takes, in bytes; see broker.ConnInfo.
	sessionMemory = 700
	// largeFrame is from which size, in bytes, a frame is a publish.
	largeFrame = 64 << 10
)

// state is where the connection is in its life.
type state uint8

const (
	atPreface state = iota
	atHello
	open
	closing // detached: only the client's close is expected
)

// Session is the protocol state of one connection.
type Session struct {
	o   session.Outbox // immutable
	b   *broker.Broker // immutable
	opt Options        // immutable

	// Owned by the connection's reader.
	state      state
	settling   bool         // acks or nacks may be collected in the channel
	throttle   bool         // this turn published during an alarm
	streams    bool         // the client listed wire.CapStreams
	release    bool         // likewise wire.CapRelease
	streamID   bool         // likewise wire.CapStreamID
	amqpProps  bool         // likewise wire.CapAMQPProps
	compressed bool         // memory is reserved for wire.CapZstd
	onlyQueue  []byte       // nil without wire.CapOnlyQueue
	scram      *scramLogin  // nil unless the client's proof is due
	conn       *broker.Conn // immutable from the welcome on
	ch         *broker.Channel
	lastSeq    uint64
	subs       map[uint64]*broker.Consumer
	pub        wire.Publish
	args       broker.Publish
	settle     wire.Settle
	credit     wire.Credit
	props      []byte // where the two maps of a publish are put together
	get        getting
	sendGet    func(*broker.Delivery, int)
	frameBuf   []byte // an answer

	// Guarded by the outbox.
	upto      uint64           // every publish up to this one is confirmed or refused
	told      uint64           // the last upto staged
	converted []byte           // properties of a message that came over another protocol
	halted    *broker.Consumer // of a stream; the rest of its current batch is not sent
	welcomed  bool             // welcome is staged: frames of the broker may follow
	quiet     bool             // the connection is ending: no pings and flows any more

	// Any goroutine.
	peer        peer
	permits     permits
	maxDelivery uint32    // the largest frame with a message from a queue; immutable from the welcome on
	text        *escapers // nil without wire.CapUTF8; immutable from the welcome on
}

// escapers convert text for a client with wire.CapUTF8.
type escapers struct {
	in  wire.Escaper // owned by the reader
	out wire.Escaper // guarded by the outbox
}

// New makes the session of a connection whose sending side is o. The transport then calls OnData and
// the other methods of loop.Session.
func New(o session.Outbox, b *broker.Broker, opt Options) *Session {
	if opt.MaxFrame == 0 {
		opt.MaxFrame = wire.DefaultMaxFrame
	}
	if opt.Heartbeat == 0 {
		opt.Heartbeat = session.DefaultHeartbeat
	}
	if opt.MaxMessageSize == 0 {
		opt.MaxMessageSize = math.MaxInt
	}
	if opt.HandshakeTimeout == 0 {
		opt.HandshakeTimeout = session.DefaultHandshakeTimeout
	}
	if opt.VHost == "" {
		opt.VHost = "/"
	}
	if opt.Now == nil {
		opt.Now = func() int64 { return monotonic.Nanos() }
	}
	s := &Session{o: o, b: b, opt: opt, subs: map[uint64]*broker.Consumer{}}
	s.peer.s = s
	s.peer.Init(o, b, &s.peer, driver.Config{Protocol: "FMQ1", Memory: sessionMemory, Advisory: true, Pauses: opt.Pauses, Log: opt.Log})
	if opt.Framed {
		s.state = atHello
	}
	s.sendGet = s.stageGet
	s.setDeadline(opt.HandshakeTimeout)
	return s
}

// OnData takes received bytes; see loop.Session.
func (s *Session) OnData(b []byte) (n, want int) { return s.peer.OnData(b) }

// setDeadline calls overdue when more than d has passed.
func (s *Session) setDeadline(d time.Duration) {
	s.peer.SetDeadline(&driver.Deadline{From: s.opt.Now() + 1, After: d})
}

// MaxMessage is the largest frame accepted now, in bytes as counted by len. By the reader.
func (s *Session) MaxMessage() int {
	if s.ch == nil {
		return wire.MaxBeforeWelcome
	}
	return int(s.opt.MaxFrame)
}

// read handles every whole frame of b.
func (s *Session) read(b []byte) (n, want int) {
	if s.state == atPreface {
		have := min(len(b), len(wire.Preface))
		if string(b[:have]) != wire.Preface[:have] {
			s.fatal(0, faultOf(wire.FrameError, "a connection starts with the bytes %s", wire.Preface))
			return len(b), 0
		}
		if have < len(wire.Preface) {
			return 0, len(wire.Preface)
		}
		n = have
		s.state = atHello
	}
	for n < len(b) && !s.peer.Stopped() {
		f, taken, more, err := wire.Next(b[n:], uint32(s.MaxMessage()))
		if err != nil {
			s.fatal(0, malformed(err))
			return len(b), 0
		}
		if taken == 0 {
			if op := n + 4; op < len(b) { // the op follows the length
				s.peer.Incomplete(s.classifySized(wire.Op(b[op]), more), 0)
			}
			s.throttle = s.throttle || len(b)-n > largeFrame && more > 2*largeFrame && s.peer.Alarmed()
			return n, more
		}
		if !s.peer.Gated() || !s.peer.Defer(s.classifyComplete(f.Op, taken), b[n:n+taken]) {
			if s.text != nil && f.Op != wire.OpUpdateSecret && len(f.Header) <= wire.MaxHeader {
				s.text.in.Reset()
				f.Header = s.text.in.Unescape(f.Header)
			}
			s.frame(f)
		}
		n += taken
	}
	return n, 0
}

// frame handles one frame.
func (s *Session) frame(f wire.Frame) {
	switch s.state {
	case atHello:
		s.beforeWelcome(f)
		return
	case closing:
		if f.Op == wire.OpClose {
			s.peer.End()
		}
		return
	}
	switch f.Op {
	case wire.OpPublish:
		if s.publish(f); len(f.Payload) > keptScratch {
			s.pub, s.args = wire.Publish{}, broker.Publish{} // they would keep its buffers alive
		}
	case wire.OpAck:
		s.ack(f)
	case wire.OpNack:
		s.nack(f)
	case wire.OpCredit:
		s.grant(f)
	case wire.OpPing:
		s.pong()
	case wire.OpPong:
	case wire.OpClose:
		if held, ok := wire.DecodeRelease(f.Header); ok {
			s.ch.ReleaseOnClose(held)
		}
		s.closed()
	default:
		s.request(f)
	}
}

// request handles the frames that have a reply.
func (s *Session) request(f wire.Frame) {
	// Their errors must not be mixed with those of the acks before them.
	s.carryOut()
	switch f.Op {
	case wire.OpDeclareExchange:
		s.declareExchange(f)
	case wire.OpDeleteExchange:
		s.deleteExchange(f)
	case wire.OpDeclareQueue:
		s.declareQueue(f)
	case wire.OpDeleteQueue:
		s.deleteQueue(f)
	case wire.OpPurgeQueue:
		s.purgeQueue(f)
	case wire.OpBind, wire.OpUnbind:
		s.bind(f)
	case wire.OpSubscribe:
		s.subscribe(f)
	case wire.OpUnsubscribe:
		s.unsubscribe(f)
	case wire.OpGet:
		s.getOne(f)
	case wire.OpUpdateSecret:
		s.updateSecret(f)
	case wire.OpCommitOffset:
		s.commitOffset(f)
	default:
		if f.Op.Known() {
			s.fatal(0, faultOf(wire.CommandInvalid, "%s is not allowed here", f.Op))
			return
		}
		s.unknown(f)
	}
}

// unknown answers an op that version 1 does not have. Its request id is given back when it has one.
func (s *Session) unknown(f wire.Frame) {
	s.fail(wire.Request(f.Header, "rid"), faultOf(wire.NotImplemented, "unknown op %s", f.Op))
}

func (s *Session) pong() {
	s.peer.Replied()
	s.o.Lock()
	s.o.Put(wire.AppendEmpty(s.o.Tail(wire.Overhead), wire.OpPong))
	s.o.Unlock()
}

// decode reads the header of a request. When it is malformed the client is told, with the request's
// id if that can be read, and false comes back.
func (s *Session) decode(f wire.Frame, m wire.Header) bool {
	err := tooLarge(f)
	if err == nil {
		err = wire.Decode(f.Header, m)
	}
	if err != nil {
		s.fail(wire.Request(f.Header, "rid"), malformed(err))
		return false
	}
	return true
}

// tooLarge is the error for a header above the limit.
func tooLarge(f wire.Frame) error {
	if len(f.Header) <= wire.MaxHeader {
		return nil
	}
	return &wire.Error{Code: wire.SyntaxError, Text: "header is larger than 131072 bytes"}
}

// closed answers the client's close.
func (s *Session) closed() {
	s.peer.LogClose()
	s.peer.Detach()
	s.stage(wire.OpClose, &wire.Close{Code: wire.ReplySuccess, Msg: "bye"})
	s.peer.End()
}

// shut is the broker ending the connection: the client hears why and may answer. Reader's goroutine.
func (s *Session) shut(e *broker.Error) {
	f := refused(e)
	if s.state != open {
		s.endFor(0, f)
		return
	}
	s.peer.Detach()
	s.stage(wire.OpClose, &wire.Close{Code: f.code, Msg: f.text})
	s.setDeadline(session.DefaultCloseTimeout)
}

// carryOut settles what acks and nacks collected, each unknown tag answered with its own error.
func (s *Session) carryOut() {
	if !s.settling {
		return
	}
	s.settling = false
	for {
		e := s.ch.Settle()
		if e == nil {
			return
		}
		s.failed(0, e)
	}
}

// endTurn has the broker carry out what the turn collected.
func (s *Session) endTurn() {
	if s.state != open {
		return
	}
	s.settling = false
	for {
		_, e := s.conn.EndTurn()
		if e == nil {
			return
		}
		s.failed(0, e)
	}
}

// OnTick is the clock: heartbeats and the deadlines of handshake and close; see loop.Session.
func (s *Session) OnTick(now int64) {
	s.peer.OnTick(now)
	if s.peer.Alarmed() && s.permits.wanted.Load() { // the reserve may have grown
		s.peer.Post(s.syncFlow)
	}
}

// overdue ends a connection whose deadline passed. Reader's goroutine.
func (s *Session) overdue() {
	if s.state < open {
		s.fatal(0, faultOf(wire.CommandInvalid, "no hello within %s", s.opt.HandshakeTimeout))
	} else if s.state == closing && !s.peer.Ended() {
		s.peer.Driver.Expired()
	}
}

// OnDrained lets deliveries go on after a backlog; see loop.Session.
func (s *Session) OnDrained() { s.peer.OnDrained() }

// OnClose gives everything back; see loop.Session.
func (s *Session) OnClose(err error) {
	s.releaseCompression()
	s.peer.OnClose(err)
}
