// Package amqp speaks AMQP 0-9-1 as RabbitMQ does: one Session is one connection, bytes in,
// broker verbs, bytes out. It knows no socket: whoever reads one calls OnData, and what is to be
// sent is staged in a session.Outbox.
//
//	OnData -> frame -> handshake.go   until connection.open
//	               '-> channel.go     methods of one channel, content assembly
//	                     |-> publish.go  consume.go  confirm.go  tx.go  topology.go
//	                     '-> reply.go    the broker's errors in AMQP's codes
//
// Owners: OnData, OnClose and what Outbox.Do runs are the connection's reader, one goroutine at a
// time, which owns all state. OnTick, OnDrained and the broker's calls of a channel's Sink
// come from any goroutine; they use immutable fields, atomics and the outbox alone.
//
// A common publish (method, header and body complete in the bytes received) is decoded in place
// and copied once, into its message. A delivery is encoded once, into the outbox; bodies of
// driver.ByReference and more go out by reference.
package amqp

import (
	"cmp"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// Options configure sessions. The zero value of a field is its documented default.
type Options struct {
	// FrameMax and ChannelMax are the limits offered in connection.tune: 131072 octets and 2047
	// channels. Clients choose lower ones, never higher or unlimited.
	FrameMax   uint32
	ChannelMax uint16
	// Heartbeat is offered in connection.tune, in whole seconds: 60 s; negative offers none. The
	// client's answer counts.
	Heartbeat time.Duration
	// MaxMessageSize is the largest body in bytes: 128 MiB. A publisher of a larger one loses
	// its channel (406) from the content header on.
	MaxMessageSize int
	// HandshakeTimeout ends a connection that is not open after it: 10 s.
	HandshakeTimeout time.Duration
	// CloseTimeout ends a connection whose client does not answer connection.close: 5 s after it last took
	// something of what is before it, and six times that in all.
	CloseTimeout time.Duration
	// ClusterName and Version are shown to clients in connection.start. The default ClusterName is
	// the broker's current one.
	ClusterName string
	Version     string
	// DefaultVHost is for AMQP 1.0 clients that select no vhost: "/".
	DefaultVHost string

	// User, if set, replaces the login. It is for connections within the process.
	User *broker.User
	// OnlyQueue, if not empty, receives every publish; see broker.Channel.PublishTo.
	OnlyQueue string
	// Moves selects broker.Channel.PublishMoved for OnlyQueue. It also extends User and OnlyQueue to AMQP 1.0.
	Moves bool
	// FrameRoom is how far a client's frames may exceed the negotiated size.
	FrameRoom uint32
	// Partial, if set, belongs to the connection's only channel with confirms.
	Partial *broker.PartialPublishes

	Pauses *session.Pauses // counts why connections were paused; nil: nobody asks

	Log *slog.Logger // nil: discarded
}

const (
	// maxContent is the largest body that content headers may announce at all.
	maxContent = 512 << 20

	// sessionMemory is about what a session takes, channelsMemory what its channels share, in bytes; see
	// broker.ConnInfo.
	sessionMemory  = 1600
	channelsMemory = 900
)

func (o Options) withDefaults() Options {
	if o.FrameMax == 0 {
		o.FrameMax = session.DefaultFrameMax
	}
	o.FrameMax = max(o.FrameMax, amqp.MinFrameMax)
	if o.ChannelMax == 0 {
		o.ChannelMax = session.DefaultChannelMax
	}
	if o.Heartbeat == 0 {
		o.Heartbeat = session.DefaultHeartbeat
	}
	if o.MaxMessageSize == 0 {
		o.MaxMessageSize = session.DefaultMaxMessageSize
	}
	o.MaxMessageSize = min(o.MaxMessageSize, maxContent)
	o.CloseTimeout = cmp.Or(o.CloseTimeout, session.DefaultCloseTimeout)
	return o
}

// state is how far a connection is (0-9-1 2.2.4). The names are those of RabbitMQ's texts.
type state uint8

const (
	expectHeader state = iota // the protocol header
	starting                  // sent connection.start
	tuning                    // sent connection.tune
	opening                   // got tune-ok
	running                   // got open
	closing                   // detached: only the close handshake is left
)

func (s state) String() string {
	return [...]string{"expecting a header", "starting", "tuning", "opening", "running", "closing"}[s]
}

// Session is one AMQP 0-9-1 connection. It has the methods that package loop asks of a session.
type Session struct {
	out session.Outbox // immutable, like all up to the next group
	b   *broker.Broker
	opt Options

	// Owned by the connection's reader. Those marked * are immutable from the running state on, and
	// read by Sink methods too.
	state         state
	frameMax      uint32       // *
	conn          *broker.Conn // * nil before connection.open and from the end on
	wantsCancel   bool         // * capability consumer_cancel_notify
	wantsBlocked  bool         // * capability connection.blocked
	wantsAuthFail bool         // capability authentication_failure_close
	channels      []*channel   // by number, below directChannels
	others        map[uint16]*channel
	open          int    // channels in both
	scratch       []byte // encoded replies
	rewritten     []byte // properties of a publish that are stored otherwise than they came
	body          body   // of which a part was taken

	props []byte // scratch of a delivery that crosses protocols; guarded by the outbox's lock
	peer  peer   // the broker's view of this connection

	amqp10 atomic.Pointer[session.Session] // takes over all calls if the client speaks AMQP 1.0
}

// directChannels is below which number channels are found by index instead of in a map.
const directChannels = 256

// New makes the session of an accepted connection. Nothing is sent before the client's
// protocol header came.
func New(o session.Outbox, b *broker.Broker, opt Options) *Session {
	s := &Session{out: o, b: b, opt: opt.withDefaults(), frameMax: driver.MaxBeforeLogin}
	s.peer.s = s
	s.peer.Init(o, b, &s.peer, driver.Config{
		Protocol: "AMQP 0-9-1", Memory: sessionMemory, AnnouncesMessages: true,
		HandshakeTimeout: opt.HandshakeTimeout, Pauses: opt.Pauses, Log: opt.Log,
	})
	s.peer.Info.ChannelsMemory = channelsMemory
	return s
}

// OnData takes the whole frames of b and reports how many bytes those were, and how many the next
// frame is known to need. Called by the connection's reader.
func (s *Session) OnData(b []byte) (n, want int) {
	if s.state == expectHeader && !s.selectVersion(b) {
		return 0, len(amqp.ProtocolHeader)
	}
	if c := s.amqp10.Load(); c != nil {
		return (*c).OnData(b)
	}
	return s.peer.OnData(b)
}

// read implements driver.Protocol.Read.
func (s *Session) read(b []byte) (n, want int) {
	if s.state == expectHeader {
		if n = s.header(b); n == 0 {
			return 0, len(amqp.ProtocolHeader)
		}
	}
	if s.body.left > 0 {
		whole := false
		if n, whole = s.moreBody(b); !whole {
			s.peer.Incomplete(driver.Content, n)
			return n, lastOfBody
		}
	}
	k, want := s.frames(b[n:])
	return n + k, want
}

// frames carries out the whole frames of b and reports as OnData does.
func (s *Session) frames(b []byte) (n, want int) {
	for !s.peer.Stopped() {
		f, k, err := amqp.Next(b[n:], s.frameMax+s.opt.FrameRoom)
		if k == 0 && err == nil {
			if k = s.partialBody(b[n:]); k > 0 {
				return n + k, lastOfBody
			}
			if n < len(b) && b[n] != amqp.FrameMethod && b[n] != amqp.FrameHeartbeat {
				s.peer.Incomplete(driver.Content, 0)
			}
			return n, amqp.Want(b[n:])
		}
		if k > 0 && s.peer.Gated() && s.peer.Defer(s.classify(f, err), b[n:n+k]) {
			n += k
			continue
		}
		n += k
		if err != nil {
			s.frameError(err)
			continue
		}
		n += s.frame(f, b[n:])
	}
	return n, 0
}

// frame carries out one frame. rest is what follows it; the frames of a complete publish
// are taken from there, and their length is returned.
func (s *Session) frame(f amqp.Frame, rest []byte) int {
	if f.Channel != 0 && s.state == running {
		switch f.Type {
		case amqp.FrameMethod:
			return s.channelMethod(f, rest)
		case amqp.FrameHeader, amqp.FrameBody:
			s.channelContent(f)
		default:
			s.fail(amqp.CodeUnexpectedFrame, amqp.Snippet(f), 0)
		}
		return 0
	}
	switch {
	case s.state == closing:
		s.whileClosing(f)
	case isHeartbeat(f):
	case f.Type == amqp.FrameHeartbeat && f.Channel == 0:
		s.unknownFrame(f)
	case f.Type != amqp.FrameMethod || f.Channel != 0:
		s.fail(amqp.CodeUnexpectedFrame, amqp.Snippet(f), 0)
	default:
		id, args, ok := amqp.CutMethod(f.Payload)
		if !ok {
			s.unknownFrame(f)
			return 0
		}
		s.connectionMethod(id, args)
	}
	return 0
}

// isHeartbeat: the frame says that the client is alive, and nothing else.
func isHeartbeat(f amqp.Frame) bool {
	return f.Type == amqp.FrameHeartbeat && f.Channel == 0 && len(f.Payload) == 0
}

// unknownFrame answers a frame whose payload is not what its type has.
func (s *Session) unknownFrame(f amqp.Frame) {
	s.fail(amqp.CodeFrameError, amqp.Snippet(f)+": unknown_frame", 0)
}

// frameError answers a malformed frame with 501. When the place of the next frame is lost, the session
// is closed: nothing more is read. What came before it comes first.
func (s *Session) frameError(err error) {
	var e *amqp.FrameError
	if errors.As(err, &e) && !e.Fatal() {
		s.fail(amqp.CodeFrameError, err.Error(), 0)
		return
	}
	s.peer.Fatal(func() {
		s.failNow(amqp.CodeFrameError, err.Error(), 0)
		s.peer.End()
	})
}

// whileClosing ignores everything but the end of the closing handshake (2.2.4).
func (s *Session) whileClosing(f amqp.Frame) {
	if f.Type != amqp.FrameMethod || f.Channel != 0 {
		return
	}
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDConnectionClose:
		s.send(0, &amqp.ConnectionCloseOk{})
	case amqp.IDConnectionCloseOk:
		s.peer.End()
	}
}

// endTurn carries out what the turn collected. An ack that was wrong closes its channel.
func (s *Session) endTurn() {
	for s.conn != nil {
		bch, e := s.conn.EndTurn()
		if e == nil {
			return
		}
		ch := bch.Sink().(*channel)
		ch.refused(e, 0)
	}
}

// fail ends the connection for the peer's mistake: 0-9-1 connection exception. id is the method it
// is about, 0 for none. Before the login it is silent: what is not trusted is not talked to. Answers
// that are kept and frames that are held come first.
func (s *Session) fail(code uint16, text string, id amqp.MethodID) {
	if s.peer.Waiting() {
		s.peer.Later(func() { s.failNow(code, text, id) })
		return
	}
	s.failNow(code, text, id)
}

func (s *Session) failNow(code uint16, text string, id amqp.MethodID) {
	if s.state == closing {
		return
	}
	s.peer.LogEnd(slog.LevelWarn, "connection error", "state", s.state, "code", code, "reason", text, "method", id)
	if s.state < tuning {
		s.peer.End()
		return
	}
	s.sendClose(code, text, id)
}

// sendClose stops everything the connection did, tells the client why, and waits for its close-ok.
func (s *Session) sendClose(code uint16, text string, id amqp.MethodID) {
	s.peer.AwaitClose(s.opt.CloseTimeout)
	s.send(0, &amqp.ConnectionClose{
		ReplyCode: code, ReplyText: replyText(code, text), ClassID: id.Class(), MethodID: id.Method(),
	})
}

// release executes what the turn collected and drops unfinished messages, before the channels close.
func (s *Session) release() {
	for _, ch := range s.channels {
		if ch != nil {
			ch.dropContent()
		}
	}
	for _, ch := range s.others {
		ch.dropContent()
	}
	for s.conn != nil {
		bch, e := s.conn.EndTurn()
		if e == nil {
			break
		}
		bch.Close() // a wrong ack: what came behind it does not count
	}
}

// OnTick sends and expects heartbeats, and ends a connection that outstays the time for its
// handshake or for its close-ok. Any goroutine, about once a second.
func (s *Session) OnTick(now int64) {
	if c := s.amqp10.Load(); c != nil {
		(*c).OnTick(now)
		return
	}
	s.peer.OnTick(now)
}

// OnDrained goes on reading a client that was behind with its answers, and lets the broker serve the consumers
// again that were passed over. Any goroutine.
func (s *Session) OnDrained() {
	if c := s.amqp10.Load(); c != nil {
		(*c).OnDrained()
		return
	}
	s.peer.OnDrained()
}

// OnClose is the connection's end, whoever caused it. Called once, by the connection's reader.
func (s *Session) OnClose(err error) {
	if c := s.amqp10.Load(); c != nil {
		(*c).OnClose(err)
		return
	}
	s.peer.OnClose(err)
}

// send stages one method frame. By the reader.
func (s *Session) send(channel uint16, m amqp.Method) {
	s.scratch = m.AppendFrame(s.scratch[:0], channel)
	s.peer.Write(s.scratch)
}
