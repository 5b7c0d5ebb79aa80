package session

import (
	"log/slog"
	"time"

	"github.com/firemq/firemq/internal/forwarded"
)

// Defaults that several protocols share.
const (
	DefaultMaxMessageSize   = 128 << 20 // bytes of a body
	DefaultHandshakeTimeout = 10 * time.Second
	DefaultHeartbeat        = time.Minute
	DefaultCloseTimeout     = 5 * time.Second // for the client's response to a close frame

	DefaultFrameMax   = 131072 // bytes, in both versions of AMQP
	DefaultChannelMax = 2047
)

// Session is the protocol state of one connection, as a transport drives it; see loop.Session.
type Session interface {
	OnData(b []byte) (n, want int)
	OnTick(now int64)
	OnDrained()
	OnClose(err error)
}

// Options configure an MQTT or STOMP connection. The zero value of a field selects its default.
type Options struct {
	MaxMessageSize   int           // DefaultMaxMessageSize
	HandshakeTimeout time.Duration // DefaultHandshakeTimeout
	VHost            string        // of clients that name none; "/"
	NoAnonymous      bool          // refuse clients without credentials, also from loopback
	CertificateLogin bool          // a client without credentials logs in with its certificate

	WebSocket bool     // the connection starts with an HTTP upgrade
	Origins   []string // allowed web origins; nil: those with the broker's host name

	Proxies forwarded.Proxies // may name a WebSocket's client in X-Forwarded-For

	Pauses *Pauses
	Log    *slog.Logger
}
