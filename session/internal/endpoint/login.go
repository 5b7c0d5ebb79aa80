package endpoint

import (
	"cmp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/internal/driver"
)

// sessionMemory estimates the bytes of a session; see broker.ConnInfo.
const sessionMemory = 1000

// Login is a client's request to connect. Its strings must not alias the input.
type Login struct {
	User, Password string
	Anonymous      bool   // the client sent no credentials
	ClientID       string // of MQTT
	Version        string // of the protocol
}

// Open authenticates the client, opens the channel and calls opened, possibly in a later turn. The
// caller has filled in what the client sent of Info.
func (e *Endpoint) Open(l *Login, opened func() error) {
	info := &e.Info
	info.VHost, info.ChannelMax = cmp.Or(info.VHost, e.Options.VHost, "/"), 1
	info.Protocol += " " + l.Version
	done := func(refusal *broker.Error) {
		if refusal != nil {
			e.reason = refusal
			e.end()
			return
		}
		e.check(e.connect(opened))
	}
	c := driver.Credentials{Mechanism: driver.Plain, User: l.User, Password: l.Password, VHost: info.VHost, ClientID: l.ClientID}
	switch {
	case !l.Anonymous:
	case e.Options.CertificateLogin && e.Certificate() != nil:
		c.Mechanism, c.Implied = driver.External, true
	case e.Options.NoAnonymous:
		e.RefuseLogin("", &broker.Error{Kind: broker.LoginRefused, Text: "login refused", Cause: "anonymous login is disabled"}, done)
		return
	default:
		c.Mechanism = driver.Anonymous
	}
	e.Login(c, done)
}

func (e *Endpoint) connect(opened func() error) error {
	if e.socket != nil {
		e.Info.Protocol = "Web " + e.Info.Protocol
	}
	var refusal *broker.Error
	if e.Conn, e.Channel, refusal = e.OpenChannel(e, (*sink)(e)); refusal != nil {
		return refusal
	}
	return opened()
}
