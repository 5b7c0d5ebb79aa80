package session

import (
	"log/slog"
	"time"
)

// Options configure a connection. The zero value of a field selects its default.
type Options struct {
	MaxMessageSize   int           // 16 MiB
	HandshakeTimeout time.Duration // 10 s
	VHost            string        // of clients that name none; "/"
	NoAnonymous      bool          // refuse clients without credentials, also from loopback
	CertificateLogin bool          // a client without credentials logs in with its certificate

	WebSocket bool     // the connection starts with an HTTP upgrade
	Origins   []string // allowed web origins; nil: those with the broker's host name

	Pauses *Pauses
	Log    *slog.Logger
}

