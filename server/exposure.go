package server

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/mgmt"
)

// Exposure restricts the HTTP listeners. The zero value of a field is its setting's default.
type Exposure struct {
	FireWebSocket        string // as the setting listeners.fire_websocket
	MetricsAuth          string // as the setting metrics.auth
	LockOperatorPolicies bool
	CORSOrigins          []string
	HSTS                 string
	LoginSessionTimeout  time.Duration
}

var httpSettings = []Setting{
	{
		Flag: "fire-websocket", Section: "listeners", Key: "fire_websocket", Default: auto, Arg: "mode", kind: text,
		Help: "messaging at /fire on the HTTP listeners: on, off, strict (only where the AMQP and FireMQ listeners " +
			"admit the client) or auto (strict if client certificates are required, else on)",
		apply: field(func(c *Config) *string { return &c.Options.Exposure.FireWebSocket }, choiceOf(auto, "strict", "on", "off")),
	},
	{
		Flag: "metrics-auth", Section: "metrics", Key: "auth", Default: "off", Arg: "listeners", kind: text,
		Help:  "listeners on which /metrics requires a user with the monitoring tag: off, management or all",
		apply: field(func(c *Config) *string { return &c.Options.Exposure.MetricsAuth }, choiceOf("off", "management", "all")),
	},
	{
		Flag: "cors-origins", Section: "management", Key: "cors_origins", Default: "", Arg: "origins", kind: list,
		Help:  "comma-separated origins of web pages that may use the HTTP API, or * for all",
		apply: field(func(c *Config) *[]string { return &c.Options.Exposure.CORSOrigins }, parseOrigins),
	},
	{
		Flag: "hsts", Section: "management", Key: "hsts", Default: "", Arg: "policy", kind: text,
		Help:  "value of the Strict-Transport-Security header, such as max-age=31536000",
		apply: field(func(c *Config) *string { return &c.Options.Exposure.HSTS }, parseHeaderValue),
	},
	{
		Flag: "login-session-timeout", Section: "management", Key: "login_session_timeout", Default: "0s", Arg: "duration", kind: duration,
		Help:  "time after a login at which the UI logs the user out; 0 for no limit",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Exposure.LoginSessionTimeout }, durationWithin(0, 10*365*24*time.Hour)),
	},
	{
		Flag: "lock-operator-policies", Section: "management", Key: "lock_operator_policies", Default: "false", kind: boolean,
		Help:  "allow changes to operator policies only over the admin socket and by importing definitions",
		apply: field(func(c *Config) *bool { return &c.Options.Exposure.LockOperatorPolicies }, parseBool),
	},
}

func parseHeaderValue(s string) (string, error) {
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", errors.New("expected printable ASCII characters")
	}
	return s, nil
}

func (s *Server) exposure() mgmt.Exposure {
	e := &s.opt.Exposure
	return mgmt.Exposure{
		Proxies: s.opt.Proxy.Trusted, AdmitFire: s.fireGate().admit,
		GuardMetrics: e.MetricsAuth == "management" || e.MetricsAuth == "all", GuardMetricsListener: e.MetricsAuth == "all",
		LockOperatorPolicies: e.LockOperatorPolicies, CORSOrigins: e.CORSOrigins, HSTS: e.HSTS,
		LoginSessionTimeout: e.LoginSessionTimeout,
	}
}

func (o *Options) requiresClientCertificate() bool {
	mode := o.tlsOf("amqps").ClientAuth
	return o.ClientTLS.CAFile != "" && mode != "optional" && mode != "off"
}

// fireMode returns "on", "off" or "strict".
func (o *Options) fireMode() string {
	switch mode := o.Exposure.FireWebSocket; {
	case mode != "" && mode != auto:
		return mode
	case o.requiresClientCertificate():
		return "strict"
	}
	return "on"
}

// fireGate decides which clients may use /fire. Immutable.
type fireGate struct {
	mode          string
	certificate   bool     // the TLS listeners require a client certificate
	plain, secure []net.IP // of the AMQP and FireMQ listeners
}

// fireGate needs the client listeners bound.
func (s *Server) fireGate() *fireGate {
	g := &fireGate{mode: s.opt.fireMode(), certificate: s.opt.requiresClientCertificate()}
	for _, l := range s.listeners {
		bound, on := l.bound.(*net.TCPAddr)
		switch {
		case !on || !l.native():
		case l.secure:
			g.secure = append(g.secure, bound.IP)
		default:
			g.plain = append(g.plain, bound.IP)
		}
	}
	return g
}

var (
	errFireOff         = errors.New("/fire is disabled; set --fire-websocket on to enable it")
	errFireAddress     = errors.New("/fire is closed here, as the AMQP and FireMQ listeners are; set --fire-websocket on to open it")
	errFireCertificate = errors.New("/fire requires a client certificate, as the TLS listeners do; " +
		"send one, with --https-client-auth optional or require, or set --fire-websocket on")
)

func (g *fireGate) admit(local, client net.Addr, state *tls.ConnectionState) error {
	reaches := func(bound net.IP) bool {
		if bound.IsLoopback() {
			return auth.IsLocal(client)
		}
		tcp, ok := local.(*net.TCPAddr)
		return bound.IsUnspecified() || ok && bound.Equal(tcp.IP)
	}
	switch {
	case g.mode == "on":
		return nil
	case g.mode == "off":
		return errFireOff
	case state != nil && g.certificate && len(state.PeerCertificates) == 0:
		return errFireCertificate
	case state != nil && (g.certificate && len(g.secure) == 0 || slices.ContainsFunc(g.secure, reaches)):
		return nil
	case slices.ContainsFunc(g.plain, reaches):
		return nil
	}
	return errFireAddress
}

// ServesWebSocket reports whether /fire is open on a plain HTTP listener, at least to local clients.
func (o *Options) ServesWebSocket() bool {
	return o.fireMode() == "on" || o.fireMode() == "strict" && o.hasPlaintextListener()
}

func (o *Options) hasPlaintextListener() bool {
	_, amqp := address(o.AMQP)
	_, fire := address(o.Fire)
	return amqp || fire
}

// warnOfWebSockets reports WebSocket endpoints that are more or less open than they appear.
func (c *Config) warnOfWebSockets() {
	o := &c.Options
	_, http := address(o.HTTP)
	if http && o.Exposure.FireWebSocket == auto && o.ServesWebSocket() && !o.hasPlaintextListener() {
		c.Warnings = append(c.Warnings, "the AMQP and FireMQ listeners are off, but /fire on the HTTP listener accepts "+
			"plaintext messaging: set --fire-websocket to strict or off, or to on behind a TLS proxy")
	}
	for _, flag := range listeners.Flags(func(l listeners.Listener) bool { return l.WebSocket }) {
		i, own := c.at(flag), c.at(strings.TrimSuffix(flag, "s")+"-origins")
		if v := c.values[i]; v.source == byRabbitMQ && v.text != "off" && o.Origins == nil && c.values[own].text == "" {
			c.Warnings = append(c.Warnings, c.place(i)+": unlike RabbitMQ, FireMQ refuses web pages of other hosts: "+
				"list their origins in --ws-origins, or set it to * for all")
		}
	}
}
