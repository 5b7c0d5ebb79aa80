// Package kafka speaks the Kafka protocol for one connection. It knows no socket.
//
// A session is one broker connection with one channel. Responses have the order of the requests.
// Produce requests are pipelined, so that they share commits. Any other request waits for the
// responses before it, and holds up the requests after it until it is answered.
package kafka

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// Options configure a Session. Zero values select the defaults.
type Options struct {
	session.Options // without those for WebSocket

	// Host and Port are what clients are told to connect to. The default is the address that the
	// client reached.
	Host string
	Port int

	NoAutoCreate bool       // Metadata requests do not create topics
	Partitions   int        // of a new topic that names no number; default 1
	Nodes        func() int // the members of the cluster; nil for a single broker

	// PermissionPrefixes checks groups and transactional IDs with GroupPrefix and TransactionPrefix.
	PermissionPrefixes bool
	// ServesACLs reports whether clients may list and change the ACLs; nil: always.
	ServesACLs func(*broker.ACLs) bool

	// MaxFormat limits the advertised versions to those of a data format, unless it is 0. Later
	// versions still work, because a client can have learned them from another node.
	MaxFormat int

	// Members returns the nodes of the cluster, beginning with this one, and must not block. It is
	// nil for a single broker. EntryNode names the member that the client is connected to.
	Members   func() []Member
	EntryNode string
}

const (
	// maxRequest limits requests other than Produce. Decoding takes up to 40 times their size.
	maxRequest = 2 << 20
	// maxProduce is Kafka's default. Options.MaxMessageSize limits each batch.
	maxProduce = 100 << 20

	sessionMemory = 2 << 10
	keptBytes     = 16 << 10 // capacity of scratch buffers that outlasts a burst
)

type state uint8

const (
	connected      state = iota
	authenticating       // after SaslHandshake
	open
	closing
)

// Session is the protocol state of one connection.
type Session struct {
	b    *broker.Broker
	hub  *kafkagroup.Hub
	opt  Options
	peer peer
	quit chan struct{} // closed when the connection leaves

	// Owned by the reader.
	state    state
	conn     *broker.Conn
	ch       *broker.Channel
	groups   *kafkagroup.Coordinator
	origin   *kafkagroup.Connection
	quotas   *kafkaquota.Table
	request  wire.Request // the one being handled; its bytes are valid only in its first turn
	resume   func()       // ends the current wait; nil if there is none
	draining bool         // the wait is for the outbox
	change   topicChange  // see changeTopic
	scratch  []byte
	fetcher  *fetcher
	login    login
	producer producer
	throttle *throttle // nil until a quota or a limit has applied
	matched  patternMatch
	searched partialSearch // lent to searchTimes while the reader waits

	limitedVersions bool // the client was told those before dataformat.Kafka4

	answered  int // see Resume
	challenge string

	lastTopic    *broker.KafkaTopic // spares the partitions of a request a lookup each
	lastPrefixed string             // spares each Produce request of a transaction an allocation

	// The address that the client connected to; set at the login.
	reachedHost string
	reachedPort int
}

func (o Options) withDefaults() Options {
	o.MaxMessageSize = min(cmp.Or(o.MaxMessageSize, maxProduce), maxProduce)
	o.Partitions = cmp.Or(o.Partitions, 1)
	return o
}

// New returns the session of a connection. It implements loop.Session.
func New(o session.Outbox, b *broker.Broker, hub *Hub, opt Options) *Session {
	s := &Session{b: b, hub: hub, opt: opt.withDefaults(), quit: make(chan struct{})}
	s.peer.s = s
	s.peer.Init(o, b, &s.peer, driver.Config{
		Protocol: broker.ProtocolKafka, Memory: sessionMemory, HandshakeTimeout: opt.HandshakeTimeout,
		Pauses: opt.Pauses, Log: opt.Log, AppliesLimits: true,
	})
	s.peer.Info.VHost, s.peer.Info.ChannelMax = cmp.Or(opt.VHost, "/"), 1
	return s
}

// Resume prepares a new session for a connection that another broker has served. Its input begins with
// a number of requests whose responses the client has already. challenge is that of their SCRAM login.
func (s *Session) Resume(answered int, challenge string) {
	s.answered, s.challenge = answered, challenge
}

// OnData handles the complete requests in b.
func (s *Session) OnData(b []byte) (n, want int) { return s.peer.OnData(b) }

// read returns the bytes consumed and the size of the incomplete request after them.
func (s *Session) read(b []byte) (n, size int) {
	const sizeAndKey = 6
	for ; n < len(b) && !s.peer.Stopped(); n += size {
		rest := b[n:]
		if s.state == closing {
			return len(b), 0
		}
		if len(rest) < sizeAndKey {
			return n, sizeAndKey
		}
		declared, key := binary.BigEndian.Uint32(rest), kmsg.Key(binary.BigEndian.Uint16(rest[4:]))
		if s.login.expectsToken {
			key = kmsg.SASLAuthenticate
		}
		if err := s.checkFrame(key, declared); err != nil {
			s.fail(err.Error())
			return len(b), 0
		}
		size = 0
		if s.state == connected && !beforeLogin(key) {
			s.loginWithoutSASL()
			continue // the login may finish in a later turn
		}
		size = 4 + int(declared)
		class := s.classify(key)
		waits := class == driver.Publish && s.limited() && s.awaitTurn(rest[:min(size, len(rest))], size)
		if waits && size > len(rest) {
			return n, 0 // announcing its size would keep the large messages of other vhosts waiting
		}
		if size > len(rest) {
			s.prepayTurn(len(rest))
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

// checkFrame refuses a request by its first bytes, before it takes any memory.
func (s *Session) checkFrame(key kmsg.Key, size uint32) error {
	limit := uint32(maxRequest)
	switch {
	case apis[key] == nil:
		return unsupportedAPI(key, size)
	case s.state == authenticating && key != kmsg.SASLAuthenticate:
		return fmt.Errorf("expected SaslAuthenticate, but received API key %d", key)
	case s.state != open && beforeLogin(key):
		limit = driver.MaxBeforeLogin
	case key == kmsg.Produce:
		limit = maxProduce
	}
	if size > limit {
		return fmt.Errorf("request of %d bytes with API key %d exceeds the limit of %d; send smaller requests", size, key, limit)
	}
	return nil
}

// classify also begins the waits that the next request needs.
func (s *Session) classify(key kmsg.Key) driver.Class {
	if s.state != open {
		return driver.Barrier
	}
	if key == kmsg.Produce {
		return driver.Publish
	}
	s.awaitProduced()
	// One read can hold thousands of requests with large responses.
	if !s.peer.Writable() && !s.conn.Rests() && !s.peer.Draining() {
		s.wait()
		s.draining = true
	}
	return driver.Barrier
}

func (s *Session) handle(frame []byte) {
	if s.login.expectsToken {
		s.authenticateToken(frame)
		return
	}
	var ok bool
	s.request, ok = wire.ParseRequest(frame)
	r := &s.request
	switch a := apis[kmsg.Key(r.Key)]; {
	case !ok:
		s.malformed()
	case a.min <= r.Version && r.Version <= a.max:
		a.handle(s)
	case kmsg.Key(r.Key) == kmsg.ApiVersions:
		s.sendResponse(VersionsResponse(r.Version, r.CorrelationID))
	default:
		s.fail(fmt.Sprintf("unsupported version %d of API key %d; use versions %d to %d", r.Version, r.Key, a.min, a.max))
	}
}

func (s *Session) malformed() {
	s.fail(fmt.Sprintf("malformed request with API key %d and version %d", s.request.Key, s.request.Version))
}

// respond answers the current request once the changes that the connection has made are on disk.
func (s *Session) respond(r response) {
	frame := appendResponse(s.scratch, &s.request, r)
	s.sendResponse(frame)
	s.scratch = reuse(frame)
}

func (s *Session) sendResponse(frame []byte) {
	if frame == nil {
		s.failOnLongString()
		return
	}
	s.peer.Replied()
	if s.answered > 0 {
		s.answered--
		return
	}
	if s.state != open || !s.ch.Answer(frame) {
		s.peer.Write(frame)
	}
}

func reuse(b []byte) []byte {
	if cap(b) > keptBytes {
		return nil
	}
	return b[:0]
}

// wait holds up later requests. Any goroutine may call the result, which runs finish on the reader
// and ends the wait.
func (s *Session) wait() (end func(finish func())) {
	s.resume = s.conn.Rest()
	return func(finish func()) {
		s.peer.Post(func() {
			if s.resume != nil { // a shutdown ends the wait early
				s.endWait()
				finish()
			}
		})
	}
}

func (s *Session) endWait() {
	if s.resume != nil {
		s.resume()
		s.resume, s.draining = nil, false
	}
}

// fail ends the connection after the pending responses. The protocol has no way to tell the reason.
func (s *Session) fail(reason string) {
	s.awaitProduced()
	s.peer.Fatal(func() {
		s.peer.LogEnd(slog.LevelWarn, "connection error", "reason", reason)
		s.peer.End()
	})
}

// refused logs an error, because many responses carry only its code.
func (s *Session) refused(e *wire.Error) *wire.Error {
	s.peer.Log(slog.LevelWarn, "request refused", "code", e.Code, "reason", e.Text[:min(len(e.Text), 1<<10)])
	return e
}

// OnTick drives the deadlines.
func (s *Session) OnTick(now int64) { s.peer.OnTick(now) }

// OnDrained continues with the requests that waited for room in the outbox.
func (s *Session) OnDrained() {
	s.peer.OnDrained()
	s.peer.Post(s.endOutboxWait)
}

func (s *Session) endOutboxWait() {
	if s.draining {
		s.endWait()
	}
}

// OnClose releases the connection. The protocol has no close handshake.
func (s *Session) OnClose(err error) {
	s.peer.LogClose("reason", err)
	s.peer.OnClose(err)
}
