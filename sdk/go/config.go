package fire

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/transport"
)

// DefaultPort is the port of the FireMQ protocol over TCP.
const DefaultPort = 5673

// defaultPorts are the ports of URLs that name none.
var defaultPorts = map[string]int{"fire": DefaultPort, "fires": 5674, "ws": 15672, "wss": 15671}

// defaultPath is where brokers have their WebSocket endpoint.
const defaultPath = "/fire"

// Config says where and how to connect. Only Addr is needed; ParseURL fills all that a URL says.
type Config struct {
	Scheme   string // fire (TCP), fires (TLS), ws or wss (WebSocket, over TLS); empty: fire
	Addr     string // host:port
	Path     string // of the WebSocket endpoint; empty: /fire
	User     string // empty: guest
	Password string // empty: guest
	// CertificateLogin logs in as the user that the client certificate in TLS names. It needs fires.
	CertificateLogin bool
	VHost            string // empty: /

	// Auth is "plain" (the default), "scram-sha-256", its short form "scram", or "scram-sha-512". With
	// SCRAM the client never sends the password, and verifies the broker. It does not fall back to plain.
	Auth string
	// Compression is "none" (the default) or "zstd", which saves bandwidth at the cost of CPU time. If
	// the broker declines, the connection is uncompressed and OnError receives an error 540.
	Compression string
	// ExactTypes is for tools that copy messages. It keeps the header types of AMQP 0-9-1, such as int32
	// and timestamp, in Delivery.ExactProperties. Publishing then needs Message.Exact and Reconnect.Off.
	ExactTypes bool
	// OnlyQueue is for tools that restore messages. This queue receives every publish in place of the
	// exchange's bindings, and the messages keep their exchange and routing key. The user must be
	// permitted to publish to that exchange and to amq.default.
	OnlyQueue string

	// Fallbacks are the other nodes of a cluster, as host:port. The client tries Addr and these in
	// turn. They share 10 s, or the shorter time that Dial's context allows.
	Fallbacks []string

	// Heartbeat is the interval to ask for, in whole seconds; 0 is 30 s, negative none. The broker may
	// choose a shorter one. A connection that is silent for two intervals is lost.
	Heartbeat time.Duration
	// Name is shown to the broker's operators.
	Name string
	// ClientProperties are further fields of the client information that the broker receives.
	ClientProperties map[string]string
	// OnError receives errors that belong to no call: an unknown delivery tag, or a login or an object
	// that the broker refuses after a reconnection. It is called by the reading goroutine and must not
	// block. Nil: they are logged with log/slog.
	OnError func(*ServerError)
	// OnFlow is told when the broker asks publishers to pause, and to go on; the Client obeys by itself.
	// It is called like OnError.
	OnFlow func(paused bool)

	// Reconnect says what happens when the connection is lost.
	Reconnect Reconnect
	// OnDisconnect is told when the connection is lost and will be made again, OnReconnect when it is
	// there. They are called one after the other and must not block or wait for the Client.
	OnDisconnect func(error)
	OnReconnect  func()

	// CAFile is a PEM file with the certificates that the broker's is verified with, besides the system's:
	// its own if it signed itself.
	CAFile string
	// Insecure accepts any certificate: whoever is in between reads and changes everything.
	Insecure bool
	// TLS replaces the default configuration of fires and wss, CAFile and Insecure with it.
	TLS *tls.Config
	// DialContext opens the TCP connection. Nil: net.Dialer's.
	DialContext func(ctx context.Context, network, addr string) (net.Conn, error)
}

// ParseURL reads a connection URL:
//
//	fire://user:password@host:5673/vhost         over TCP
//	fires://user:password@host:5674/vhost        over TLS
//	ws://user:password@host:15672/fire?vhost=v   over WebSocket
//	wss://user:password@host:15671/fire?vhost=v  over WebSocket and TLS
//
// User and password default to guest, the port to the one above, the path of a WebSocket to /fire and the
// vhost to "/". The vhost of fire and fires is the path without its leading slash, percent-decoded, so that
// "/" is written %2F or left out. Errors are *InvalidError and never contain the password.
//
// The host may be a list, as in fire://a,b:5683,c/vhost. Hosts after the first become Fallbacks.
// The query can set Auth and Compression, as in fire://host/vhost?auth=scram&compression=zstd.
func ParseURL(s string) (Config, error) {
	urls, err := transport.SplitHosts(s)
	if err != nil {
		return Config{}, invalid("%v", err)
	}
	c, err := parseSingleURL(urls[0])
	if err != nil {
		return Config{}, err
	}
	for _, u := range urls[1:] {
		other, err := parseSingleURL(u)
		if err != nil {
			return Config{}, err
		}
		c.Fallbacks = append(c.Fallbacks, other.Addr)
	}
	return c, nil
}

func parseSingleURL(s string) (Config, error) {
	u, err := url.Parse(s)
	if err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err // url.Error repeats the URL, with its password
		}
		return Config{}, invalid("the URL cannot be read: %v", strip(err, s))
	}
	port, ok := defaultPorts[u.Scheme]
	switch {
	case u.Scheme == "amqp" || u.Scheme == "amqps":
		return Config{}, invalid("%s:// is for AMQP clients; use fire://, fires://, ws:// or wss://", u.Scheme)
	case !ok:
		return Config{}, invalid("the URL must start with fire:// or fires://, ws:// or wss://")
	case u.Opaque != "" || u.Hostname() == "":
		return Config{}, invalid("the URL has no host")
	case u.Fragment != "":
		return Config{}, invalid("a %s:// URL must not have a fragment: write # in a vhost as %%23", u.Scheme)
	}
	if p := u.Port(); p != "" {
		if port, err = strconv.Atoi(p); err != nil || port < 1 || port > 65535 {
			return Config{}, invalid("the port is not between 1 and 65535")
		}
	}
	c := Config{Scheme: u.Scheme, Addr: net.JoinHostPort(u.Hostname(), strconv.Itoa(port))}
	if u.User != nil {
		c.User = u.User.Username()
		c.Password, _ = u.User.Password()
	}
	if err := c.place(u); err != nil {
		return Config{}, err
	}
	return c.withDefaults(), nil
}

// place takes vhost, path and parameters from the URL.
func (c *Config) place(u *url.URL) error {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return invalid("the query of the URL cannot be read: percent-encode special characters in the vhost")
	}
	valid := c.webSocket() || !u.ForceQuery
	for name, values := range query {
		// An empty value, as from an unset variable, must not select a plain login.
		isOption := (name == "auth" || name == "compression") && values[0] != ""
		valid = valid && len(values) == 1 && (isOption || name == "vhost" && c.webSocket())
	}
	switch {
	case !valid && c.webSocket():
		return invalid("the query of a %s:// URL can have a single vhost=name, auth=mechanism and compression=codec", c.Scheme)
	case !valid:
		return invalid("unknown, empty or repeated parameter: a %s:// URL must not have a query other than auth and compression", c.Scheme)
	}
	c.Auth, c.Compression = query.Get("auth"), query.Get("compression")
	if err := c.checkLogin(); err != nil {
		return err
	}
	if !c.webSocket() {
		c.VHost = strings.TrimPrefix(u.Path, "/")
		return nil
	}
	c.VHost = query.Get("vhost")
	if c.Path = u.EscapedPath(); c.Path == "/" {
		c.Path = ""
	}
	return nil
}

func (c *Config) webSocket() bool { return c.Scheme == "ws" || c.Scheme == "wss" }

// strip hides what of err repeats the URL: a password may be in it.
func strip(err error, s string) string {
	text := err.Error()
	if at := strings.LastIndexByte(s, '@'); at >= 0 && strings.ContainsAny(text, "\"") {
		return "check its user, password and port, and percent-encode special characters in them"
	}
	return text
}

func (c Config) withDefaults() Config {
	if c.Scheme == "" {
		c.Scheme = "fire"
	}
	if c.Path == "" && c.webSocket() {
		c.Path = defaultPath
	}
	if c.User == "" {
		c.User = "guest"
	}
	if c.Password == "" {
		c.Password = "guest"
	}
	if c.VHost == "" {
		c.VHost = "/"
	}
	switch {
	case c.Heartbeat == 0:
		c.Heartbeat = 30 * time.Second
	case c.Heartbeat < 0:
		c.Heartbeat = 0
	}
	c.Reconnect.defaults()
	return c
}

// connect opens the connection: a stream of frames, behind the preface.
func (c Config) connect(ctx context.Context) (net.Conn, error) {
	to := transport.Target{Scheme: c.Scheme, Addr: c.Addr, Path: c.Path, TLS: c.TLS, Dial: c.DialContext}
	if to.TLS == nil {
		var err error
		if to.TLS, err = transport.TLS(c.CAFile, c.Insecure); err != nil {
			return nil, invalid("%v", err)
		}
	}
	return to.Open(ctx)
}

// preface is what comes before hello: nothing over WebSocket, which says what it is in its request.
func (c Config) preface() []byte {
	if c.webSocket() {
		return nil
	}
	return []byte(fmq1.Preface)
}
