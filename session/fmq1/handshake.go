package fmq1

import (
	"log/slog"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/session/internal/driver"
)

// capabilities are what version 1 servers support.
var capabilities = []string{"confirms", "credit", "mandatory", "exchange-bindings", "dead-letter", "ttl"}

// optionalCapabilities are listed only to a client that lists them.
var optionalCapabilities = []string{
	wire.CapPeek, wire.CapStreams, wire.CapUpdateSecret, wire.CapRelease, wire.CapFlowPermits, wire.CapStreamID, wire.CapUTF8,
	wire.CapAMQPProps, wire.CapPeekPages, wire.CapOnlyQueue,
}

// needsUTF8 includes the SDKs from before wire.CapUTF8 that cannot represent other text.
func needsUTF8(caps []string, client table.Table) bool {
	lang, _ := client.Get("lang")
	return slices.Contains(caps, wire.CapUTF8) || slices.Contains([]string{"python", "rust", "typescript"}, lang.Str)
}

// beforeWelcome handles a frame of a client that has not logged in. Errors are fatal, but an unknown
// op and the heartbeat ops are no errors before hello either.
func (s *Session) beforeWelcome(f wire.Frame) {
	switch {
	case f.Op == wire.OpAuth && s.scram != nil:
		s.verifyProof(f)
	case f.Op == wire.OpHello && s.scram == nil:
		s.hello(f)
	case f.Op == wire.OpPing:
		s.pong()
	case f.Op == wire.OpPong:
	case f.Op == wire.OpClose:
		s.closed()
	case !f.Op.Known():
		s.unknown(f)
	case s.scram != nil:
		s.fatal(0, faultOf(wire.CommandInvalid, "%s before the response to the SCRAM challenge", f.Op))
	default:
		rid := uint64(0)
		if !f.Op.HasPayload() {
			rid = wire.Request(f.Header, "rid")
		}
		s.fatal(rid, faultOf(wire.CommandInvalid, "%s before hello", f.Op))
	}
}

// hello logs the client in.
func (s *Session) hello(f wire.Frame) {
	var m wire.Hello
	if err := wire.Decode(f.Header, &m); err != nil {
		s.fatal(0, malformed(err))
		return
	}
	client, err := wire.DecodeTable(m.Client)
	if err != nil {
		s.fatal(0, malformed(err))
		return
	}
	if m.Ver != wire.Version {
		s.fatal(0, faultOf(wire.NotImplemented, "protocol version %d is not supported, this server speaks %d", m.Ver, wire.Version))
		return
	}
	if m.VHost == "" {
		m.VHost = s.opt.VHost
	}
	info := &s.peer.Info
	info.VHost, info.Properties, info.FrameMax, info.ChannelMax = m.VHost, client, s.opt.MaxFrame, 1
	info.Heartbeat = uint16(min(negotiate(m.Heartbeat, s.opt.Heartbeat), 1<<16-1))
	if mechanism, ok := scramMechanisms[m.Auth.Mech]; ok {
		s.challenge(&m, mechanism)
		return
	}
	// Without PLAIN, a certificate also logs in clients whose SDK cannot choose a mechanism.
	cert := s.peer.Certificate()
	external := cert != nil && (m.Auth.Mech == "external" || !s.b.AllowsMechanism("PLAIN"))
	if !external && m.Auth.Mech != "plain" && m.Auth.Mech != "" {
		s.fatal(0, faultOf(wire.NotImplemented, "authentication mechanism '%.32s' is not supported, this server has plain, scram-sha-256 and scram-sha-512", m.Auth.Mech))
		return
	}
	// Decoding has copied every field of m, so the read buffer may be reused during the login.
	c := driver.Credentials{Mechanism: driver.Plain, User: m.Auth.User, Password: m.Auth.Pass}
	if external {
		c.Mechanism = driver.External
	}
	s.login(&m, c)
}

func (s *Session) login(m *wire.Hello, c driver.Credentials) {
	s.peer.Login(c, func(e *broker.Error) {
		switch {
		case e != nil:
			s.endFor(0, refused(e))
		case c.Conversation != nil:
			s.finishLogin(m, c.Conversation.Signature())
		default:
			s.finishLogin(m, "")
		}
	})
}

// finishLogin opens the vhost and responds to hello. signature is that of a SCRAM login.
func (s *Session) finishLogin(m *wire.Hello, signature string) {
	var declined error
	if slices.Contains(m.Caps, wire.CapZstd) {
		declined = s.reserveCompression()
	}
	var e *broker.Error
	if s.conn, s.ch, e = s.peer.OpenChannel(&s.peer, (*sink)(s)); e != nil {
		s.fatal(0, refused(e))
		return
	}
	caps := capabilities
	for _, optional := range optionalCapabilities {
		if slices.Contains(m.Caps, optional) {
			caps = append(slices.Clip(caps), optional)
		}
	}
	if slices.Contains(m.Caps, wire.CapSCRAM) && s.offersSCRAM() {
		caps = append(slices.Clip(caps), wire.CapSCRAM)
	}
	if s.compressed {
		caps = append(slices.Clip(caps), wire.CapZstd)
		s.startCompression()
	} else if declined != nil {
		s.peer.Log(slog.LevelWarn, "compression declined", "reason", declined.Error())
	}
	s.maxDelivery = max(s.opt.MaxFrame, min(m.MaxDelivery, wire.MaxDelivery))
	s.streams = slices.Contains(m.Caps, wire.CapStreams)
	s.release = slices.Contains(m.Caps, wire.CapRelease)
	s.streamID = slices.Contains(m.Caps, wire.CapStreamID)
	s.amqpProps = slices.Contains(m.Caps, wire.CapAMQPProps)
	if name, _ := s.peer.Info.Properties.Get(wire.OnlyQueueProperty); name.Str != "" && slices.Contains(m.Caps, wire.CapOnlyQueue) {
		s.onlyQueue = []byte(name.Str)
	}
	s.permits.supported = slices.Contains(m.Caps, wire.CapFlowPermits)
	if needsUTF8(m.Caps, s.peer.Info.Properties) {
		s.text = new(escapers)
	}
	s.welcome(s.peer.Info.Name, negotiate(m.Heartbeat, s.opt.Heartbeat), caps, signature)
}

// updateSecret verifies a new token or password while input continues, so its reply is not ordered.
// A refusal leaves the connection with its current secret.
func (s *Session) updateSecret(f wire.Frame) {
	var m wire.UpdateSecret
	if !s.decode(f, &m) {
		return
	}
	s.peer.Refresh(driver.Credentials{Mechanism: driver.Plain, User: s.peer.UserName(), Password: m.Secret}, func(e *broker.Error) {
		if !s.failed(m.RID, e) {
			s.answer(wire.OK{RID: m.RID})
		}
	})
}

// negotiate gives the heartbeat interval in seconds: the smaller of the two, none when the client
// wants none, and the client's own when only the server would do without.
func negotiate(client uint32, server time.Duration) uint32 {
	if server <= 0 {
		return client
	}
	return min(client, uint32(max(1, server/time.Second)))
}

func (s *Session) welcome(id string, heartbeat uint32, caps []string, signature string) {
	beat := time.Duration(heartbeat) * time.Second
	s.peer.SetHeartbeat(beat/2, 2*beat)
	s.state = open
	m := wire.Welcome{
		Ver: wire.Version, Server: wire.Server{Name: "firemq", Version: s.opt.Version}, ConnID: id,
		Heartbeat: heartbeat, MaxFrame: s.opt.MaxFrame, Caps: caps, Auth: signature,
	}
	s.o.Lock()
	s.o.Put(wire.Append(s.o.Tail(wire.Overhead+m.Msgsize()), wire.OpWelcome, &m))
	s.welcomed = true
	if s.peer.Alarmed() {
		s.stageFlow(wire.Flow{Pause: true})
	}
	s.o.Unlock()
}
