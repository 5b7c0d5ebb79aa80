// Package stream speaks RabbitMQ's stream protocol for one connection. It knows no socket.
//
// A session is one broker connection with one channel. Requests wait for the response before them,
// so a response that waits for the disk is never overtaken. Publishes and credit do not wait.
package stream

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/frames/chunk"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// Options configure a Session. Zero values select the defaults.
type Options struct {
	FrameMax         int           // default 1 MiB
	MaxMessageSize   int           // default: what a frame holds
	Heartbeat        time.Duration // default 60 s; negative: none
	HandshakeTimeout time.Duration // default 10 s
	Version          string        // FireMQ's
	// Host and Port are what clients are told to connect to. The default is the address that the
	// client reached.
	Host   string
	Port   int
	Pauses *session.Pauses
	Log    *slog.Logger
}

const (
	maxHandshakeFrame = 64 << 10
	closeTimeout      = 5 * time.Second
	updateTimeout     = time.Minute // for the response to a ConsumerUpdate
	sessionMemory     = 1 << 10
	keptItems         = 2 << 10 // capacity of scratch slices that outlasts a burst
)

type state uint8

const (
	authenticating state = iota
	verifying            // a token is being checked
	refusing             // a throttled login waits for its refusal
	opening
	open
	closing // Close is sent
	ended
)

// Session is the protocol state of one connection.
type Session struct {
	o    session.Outbox
	b    *broker.Broker
	opt  Options
	peer peer

	// Owned by the reader.
	opened        time.Time
	state         state
	inTurn        bool
	incoming      int // announced size of the incomplete frame
	log           *slog.Logger
	info          broker.ConnInfo
	user          *broker.User
	conn          *broker.Conn
	ch            *broker.Channel
	request       request
	response      []byte
	entries       []chunk.Published
	published     uint64 // entries so far
	publishers    map[uint8]*broker.StreamPublisher
	subscriptions map[uint8]*broker.Consumer

	// Guarded by the outbox.
	unconfirmed    []pendingID
	confirmed      uint64
	deliverVersion uint16
	updates        map[uint32]update // by correlation ID
	lastUpdate     uint32
	after          []func() // for the reader; posted when the outbox is unlocked
}

// request is the frame being handled.
type request struct {
	wire.Decoder
	key         wire.Key
	version     uint16
	correlation uint32
	frame       []byte
}

// New returns the session of a connection. It implements loop.Session.
func New(o session.Outbox, b *broker.Broker, opt Options) *Session {
	opt.FrameMax = cmp.Or(opt.FrameMax, 1<<20)
	opt.MaxMessageSize = cmp.Or(opt.MaxMessageSize, math.MaxInt32)
	opt.Heartbeat = max(cmp.Or(opt.Heartbeat, time.Minute), 0)
	s := &Session{
		o: o, b: b, opt: opt, deliverVersion: 1, updates: map[uint32]update{},
		publishers: map[uint8]*broker.StreamPublisher{}, subscriptions: map[uint8]*broker.Consumer{},
	}
	s.info = broker.ConnInfo{
		Protocol: "stream", Name: fmt.Sprint(o.RemoteAddr(), " -> ", o.LocalAddr()), Remote: o.RemoteAddr(), Local: o.LocalAddr(),
		FrameMax: uint32(opt.FrameMax), ChannelMax: 1, Memory: sessionMemory,
	}
	s.log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler)).With("peer", s.info.Name)
	s.peer.s = s
	s.peer.Init(o, b, &s.peer, false, opt.Pauses)
	s.setDeadline(cmp.Or(opt.HandshakeTimeout, 10*time.Second))
	return s
}

func (s *Session) setDeadline(d time.Duration) {
	s.peer.SetDeadline(&driver.Deadline{From: time.Now().UnixNano(), After: d})
}

// OnData handles the complete frames in b.
func (s *Session) OnData(b []byte) (n, want int) {
	s.inTurn = true
	s.peer.BeginRead()
	n, size := s.read(b)
	// A large frame is revisited whenever its buffer doubles, so that the memory is accounted for.
	want = min(size, max(2*(len(b)-n), flow.LargeMessage))
	s.peer.EndTurn()
	if max(size, s.incoming) > flow.LargeMessage && (n > 0 || size != s.incoming) {
		s.peer.Buffer(0, 0)
		s.peer.Announce(-s.incoming)
		s.peer.Announce(size)
		s.incoming = size
	}
	if e := s.peer.Buffer(len(b)-n, want); e != nil {
		s.fail(wire.InternalError, e.Text)
	}
	if s.peer.EndRead(want); s.state == ended {
		return len(b), 0
	}
	return n, want
}

// read returns the bytes consumed and the size of the incomplete frame after them.
func (s *Session) read(b []byte) (n, size int) {
	for ; n < len(b); n += size {
		rest, limit := b[n:], maxHandshakeFrame
		switch {
		case s.state == ended || s.peer.Discarding():
			return len(b), 0
		case len(rest) < 4:
			return n, 4
		case s.state >= open:
			limit = s.opt.FrameMax
		}
		declared := binary.BigEndian.Uint32(rest)
		if declared > uint32(limit) {
			s.fail(wire.FrameTooLarge, fmt.Sprintf("frame of %d bytes exceeds the limit of %d", declared, limit))
			return len(b), 0
		}
		size = 4 + int(declared)
		head := wire.NewDecoder(rest[4:])
		class := classify(wire.Key(head.U16()))
		if size > len(rest) {
			s.peer.Incomplete(class, 0)
			return n, size
		}
		if class == driver.Publish && size > flow.LargeMessage {
			class = driver.Pipelined // the gate applied while it was being received
		}
		if !s.peer.Gated() || !s.peer.Defer(class, rest[:size]) {
			s.handle(rest[4:size])
		}
	}
	return n, 0
}

func classify(key wire.Key) driver.Class {
	switch key {
	case wire.Publish:
		return driver.Publish
	case wire.Heartbeat:
		return driver.Heartbeat
	case wire.Credit, wire.StoreOffset:
		return driver.Pipelined
	}
	return driver.Barrier
}

// command describes a frame that clients send.
type command struct {
	from, to   state // in which it is allowed
	correlated bool
	handle     func(*Session, *request)
}

var commands = map[wire.Key]command{
	wire.PeerProperties:       {authenticating, authenticating, true, (*Session).peerProperties},
	wire.SASLHandshake:        {authenticating, open, true, (*Session).saslHandshake},
	wire.SASLAuthenticate:     {authenticating, open, true, (*Session).authenticate},
	wire.Tune:                 {opening, open, false, (*Session).tune},
	wire.Tune | wire.Response: {opening, open, false, (*Session).tune},
	wire.Open:                 {opening, opening, true, (*Session).open},
	wire.Close:                {authenticating, open, true, (*Session).close},
	wire.CommandVersions:      {open, open, true, (*Session).commandVersions},
	wire.DeclarePublisher:     {open, open, true, (*Session).declarePublisher},
	wire.Publish:              {open, open, false, (*Session).publish},
	wire.QuerySequence:        {open, open, true, (*Session).querySequence},
	wire.DeletePublisher:      {open, open, true, (*Session).deletePublisher},
	wire.Subscribe:            {open, open, true, (*Session).subscribe},
	wire.Credit:               {open, open, false, (*Session).credit},
	wire.StoreOffset:          {open, open, false, (*Session).storeOffset},
	wire.QueryOffset:          {open, open, true, (*Session).queryOffset},
	wire.Unsubscribe:          {open, open, true, (*Session).unsubscribe},
	wire.Create:               {open, open, true, (*Session).create},
	wire.Delete:               {open, open, true, (*Session).delete},
	wire.Metadata:             {open, open, true, (*Session).metadata},
	wire.Route:                {open, open, true, (*Session).route},
	wire.Partitions:           {open, open, true, (*Session).route},
	wire.StreamStats:          {open, open, true, (*Session).streamStats},
	wire.CreateSuperStream:    {open, open, true, (*Session).createSuperStream},
	wire.DeleteSuperStream:    {open, open, true, (*Session).deleteSuperStream},

	wire.ConsumerUpdate | wire.Response: {open, open, true, (*Session).consumerUpdated},
}

func maxVersion(key wire.Key) uint16 {
	if key == wire.Publish {
		return 2
	}
	return 1
}

// handle runs one frame. A handler reads all its fields and has no effect unless they are valid.
func (s *Session) handle(frame []byte) {
	d := wire.NewDecoder(frame)
	key, version := wire.Key(d.U16()), d.U16()
	switch c, known := commands[key]; {
	case s.state == closing && key&^wire.Response == wire.Close:
		s.end()
	case key == wire.Heartbeat || s.state == closing || s.state == refusing:
	case !known || version == 0 || version > maxVersion(key) || s.state < c.from || s.state > c.to || s.state == verifying:
		s.fail(wire.UnknownFrame, fmt.Sprintf("unexpected frame with key %#04x and version %d", key, version))
	default:
		r := &s.request
		if *r = (request{Decoder: d, key: key, version: version, frame: frame}); c.correlated {
			r.correlation = r.U32()
		}
		if c.handle(s, r); !r.Valid() {
			s.fail(wire.UnknownFrame, fmt.Sprintf("malformed frame with key %#04x", key))
		}
		r.Decoder, r.frame = wire.Decoder{}, nil
	}
}

// result begins the response to the current request.
func (s *Session) result(code wire.Code) wire.Frame {
	return wire.Begin(s.response, s.request.key|wire.Response, 1).U32(s.request.correlation).Code(code)
}

// respond sends a frame once the changes that the connection has made are on disk.
func (s *Session) respond(f wire.Frame) {
	if s.peer.Replied(); s.state != open || !s.ch.Answer(f.End(0)) {
		s.send(f)
	}
}

// send sends a frame now.
func (s *Session) send(f wire.Frame) {
	s.peer.Replied()
	s.o.Lock()
	s.put(f.End(0))
	if s.o.Unlock() && !s.inTurn {
		s.o.Flush()
	}
	s.response = reuse(f)
}

// put copies b into the locked outbox.
func (s *Session) put(b []byte) { s.o.Put(append(s.o.Tail(len(b)), b...)) }

func reuse[T any](list []T) []T {
	if cap(list) > keptItems {
		return nil
	}
	return list[:0]
}

// code converts a broker error, which may be nil. It logs the reason, because a response has no text.
func (s *Session) code(e *broker.Error) wire.Code {
	switch {
	case e == nil:
		return wire.OK
	case e.Kind == broker.NotFound:
		return wire.NoStream
	}
	s.log.Warn("request refused", "reason", e.Text)
	switch e.Kind {
	case broker.AccessRefused, broker.ResourceLocked:
		return wire.AccessRefused
	case broker.ResourceError, broker.InternalError:
		return wire.InternalError
	}
	return wire.PreconditionFailed
}

func invalid(format string, args ...any) *broker.Error {
	return &broker.Error{Kind: broker.PreconditionFailed, Text: fmt.Sprintf(format, args...)}
}

// fail ends the connection for a protocol error, after the pending responses.
func (s *Session) fail(code wire.Code, reason string) {
	switch {
	case s.state == ended || s.peer.Discarding():
	case s.peer.Waiting():
		s.peer.Fatal(func() { s.fail(code, reason) })
	default:
		s.log.Warn("connection error", "code", code, "reason", reason)
		s.sendClose(code, reason)
		s.end()
	}
}

func (s *Session) sendClose(code wire.Code, reason string) {
	s.leave()
	s.send(wire.Begin(s.response, wire.Close, 1).U32(1).Code(code).Text(reason))
}

// close responds once the connection's stored offsets are on disk.
func (s *Session) close(r *request) {
	end := func() {
		if s.state == open {
			s.log.Info("connection closed", "duration", time.Since(s.opened).Round(time.Millisecond))
		}
		s.end()
	}
	if s.respond(s.result(wire.OK)); s.peer.Waiting() {
		s.peer.Fatal(end)
	} else {
		end()
	}
}

// leave releases everything in the broker. No Sink method is called afterwards.
func (s *Session) leave() {
	for _, p := range s.publishers {
		p.Close()
	}
	if clear(s.publishers); s.conn != nil {
		s.conn.Quiesce()
	}
	s.peer.Detach()
}

func (s *Session) end() {
	s.leave()
	s.state = ended
	s.peer.SetDeadline(nil)
	s.o.CloseAfterFlush()
}

var errTimeout = errors.New("timed out waiting for the client")

func (s *Session) deadlinePassed() {
	switch s.state {
	case refusing:
		s.refuse(wire.AuthenticationFailure)
	case open:
		s.fail(wire.InternalError, "no response to a consumer update within "+updateTimeout.String())
	case ended:
	default:
		s.o.Abort(errTimeout)
	}
}

// OnTick drives heartbeats and deadlines.
func (s *Session) OnTick(now int64) { s.peer.Tick(now) }

// OnDrained resumes deliveries.
func (s *Session) OnDrained() { s.peer.Drained() }

// OnClose releases the connection. Some clients close their socket without a Close frame.
func (s *Session) OnClose(err error) {
	if s.state == open {
		s.log.Info("connection closed", "reason", err, "duration", time.Since(s.opened).Round(time.Millisecond))
	}
	s.state = ended
	s.peer.SetDeadline(nil)
	if s.leave(); s.conn != nil {
		s.conn.Close()
	}
}
