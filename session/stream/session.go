// Package stream speaks RabbitMQ's stream protocol for one connection. It knows no socket.
//
// A session is one broker connection with one channel. Requests wait for the response before them,
// so a response that waits for the disk is never overtaken. Publishes and credit do not wait.
package stream

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/frames/chunk"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/monotonic"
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
	// maxPublishFrame is the limit for Publish frames if FrameMax is lower. Some clients ignore
	// FrameMax and send everything that they have buffered in one frame.
	maxPublishFrame = 128 << 20
	updateTimeout   = time.Minute // for the response to a ConsumerUpdate
	sessionMemory   = 1 << 10
	keptItems       = 2 << 10 // capacity of scratch slices that outlasts a burst
)

type state uint8

const (
	authenticating state = iota
	opening
	open
	closing // detached: only the client's Close is expected
	failed  // Close is sent. Frames cannot be delimited any more, so any input counts as the response.
)

// Session is the protocol state of one connection.
type Session struct {
	o    session.Outbox
	b    *broker.Broker
	opt  Options
	peer peer

	// Owned by the reader.
	state         state
	forced        bool             // the broker closes the connection
	info          *broker.ConnInfo // the driver's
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
	chunks         chunkWatch
	lastUpdate     uint32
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
	opt.Heartbeat = max(cmp.Or(opt.Heartbeat, session.DefaultHeartbeat), 0)
	s := &Session{
		o: o, b: b, opt: opt, deliverVersion: 1, updates: map[uint32]update{},
		publishers: map[uint8]*broker.StreamPublisher{}, subscriptions: map[uint8]*broker.Consumer{},
	}
	s.peer.s = s
	s.peer.Init(o, b, &s.peer, driver.Config{
		Protocol: "stream", Memory: sessionMemory, HandshakeTimeout: opt.HandshakeTimeout, Pauses: opt.Pauses, Log: opt.Log,
	})
	s.info = &s.peer.Info
	s.chunks = chunkWatch{}
	s.info.FrameMax, s.info.ChannelMax = uint32(opt.FrameMax), 1
	return s
}

func (s *Session) setDeadline(d time.Duration) {
	s.peer.SetDeadline(&driver.Deadline{From: monotonic.Nanos(), After: d})
}

// OnData handles the complete frames in b.
func (s *Session) OnData(b []byte) (n, want int) { return s.peer.OnData(b) }

// read returns the bytes consumed and the size of the incomplete frame after them.
func (s *Session) read(b []byte) (n, size int) {
	for ; n < len(b) && !s.peer.Stopped(); n += size {
		rest := b[n:]
		if s.state == failed {
			s.peer.End()
			break
		}
		if len(rest) < 4 {
			return n, 4
		}
		declared, key := binary.BigEndian.Uint32(rest), wire.Publish // the key with the highest limit
		if len(rest) >= 6 {
			key = wire.Key(binary.BigEndian.Uint16(rest[4:]))
		}
		if limit := s.frameLimit(key); declared > uint32(limit) {
			s.fail(wire.FrameTooLarge, fmt.Sprintf("frame of %d bytes exceeds the limit of %d; see --stream-frame-max", declared, limit))
			return len(b), 0
		}
		size = 4 + int(declared)
		class := classify(key)
		if size > len(rest) && len(rest) < 6 {
			return n, min(size, 6)
		} else if size > len(rest) {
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

// Skip implements driver.Skipper.
func (p *peer) Skip(b []byte) (size, messages int) {
	if len(b) < 4 {
		return 0, 0
	}
	declared := binary.BigEndian.Uint32(b)
	if declared > uint32(p.s.frameLimit(wire.Publish)) {
		return len(b), 0
	}
	size = 4 + int(declared)
	if size > len(b) {
		return size, 0
	}
	d := wire.NewDecoder(b[4:size])
	if key, version, _ := wire.Key(d.U16()), d.U16(), d.U8(); key == wire.Publish {
		messages = countRecords(d.Entries(nil, version))
	}
	return size, messages
}

func (s *Session) frameLimit(key wire.Key) int {
	switch {
	case s.state != open:
		return driver.MaxBeforeLogin
	case key == wire.Publish:
		return max(s.opt.FrameMax, maxPublishFrame)
	}
	return s.opt.FrameMax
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
		s.peer.End()
	case key == wire.Heartbeat || s.state == closing:
	case !known || version == 0 || version > maxVersion(key) || s.state < c.from || s.state > c.to:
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
	s.countError(code)
	return wire.Begin(s.response, s.request.key|wire.Response, 1).U32(s.request.correlation).Code(code)
}

// countError counts a response code for the metrics, unless it is OK.
func (s *Session) countError(code wire.Code) {
	if code != wire.OK {
		s.b.Counters().StreamErrors[code].Add(1)
	}
}

// respond sends a frame once the changes that the connection has made are on disk.
func (s *Session) respond(f wire.Frame) {
	if s.peer.Replied(); s.state != open || !s.ch.Answer(f.End(0)) {
		s.send(f)
	}
}

// send sends a frame now.
func (s *Session) send(f wire.Frame) {
	s.peer.Write(f.End(0))
	s.response = reuse(f)
}

// put copies b into the locked outbox.
func (s *Session) put(b []byte) { s.peer.Append(b) }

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
	s.peer.Log(slog.LevelWarn, "request refused", "reason", e.Text)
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
	if s.state == failed {
		return
	}
	s.peer.Fatal(func() {
		s.peer.LogEnd(slog.LevelWarn, "connection error", "code", code, "reason", reason)
		// The Java client misses the Close frame if the socket closes right behind it.
		s.peer.AwaitClose(session.DefaultCloseTimeout)
		s.state = failed
		s.countError(code)
		s.send(wire.Begin(s.response, wire.Close, 1).U32(1).Code(code).Text(reason))
	})
}

// close responds once the connection's stored offsets are on disk.
func (s *Session) close(*request) {
	s.peer.LogClose()
	s.respond(s.result(wire.OK))
	s.peer.Fatal(s.peer.End)
}

// OnTick drives heartbeats and deadlines.
func (s *Session) OnTick(now int64) { s.peer.OnTick(now) }

// OnDrained resumes deliveries.
func (s *Session) OnDrained() { s.peer.OnDrained() }

// OnClose releases the connection. Some clients close their socket without a Close frame.
func (s *Session) OnClose(err error) {
	if !s.peer.Detached() {
		s.reportOversized()
	}
	s.peer.LogClose("reason", err)
	s.peer.OnClose(err)
}
