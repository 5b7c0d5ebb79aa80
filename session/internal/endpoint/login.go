package endpoint

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// sessionMemory estimates the bytes of a session; see broker.ConnInfo.
const sessionMemory = 1000

// Login is a client's request to connect. Its strings must not alias the input.
type Login struct {
	User, Password string
	Anonymous      bool   // the client sent no credentials
	Version        string // of the protocol
	Client         string // the client's own identifier
	Info           broker.ConnInfo
}

// Open authenticates the client, opens the channel and calls opened, possibly in a later turn.
func (e *Endpoint) Open(l *Login, opened func() error) error {
	info := &l.Info
	info.Name, info.Remote, info.Local = e.peerName(), e.RemoteAddr(), e.LocalAddr()
	info.VHost, info.ChannelMax, info.Memory = cmp.Or(info.VHost, e.Options.VHost, "/"), 1, sessionMemory
	info.Protocol, e.client = e.name+" "+l.Version, session.Clip(l.Client)
	if e.socket != nil {
		info.Remote = e.socket.remote
	}
	if !e.Broker.IsToken(l.Password) {
		user, refusal := e.authenticate(l)
		return e.connect(l, user, refusal, opened)
	}
	e.Suspend()
	go func() { // verification may wait for the issuer
		user, refusal := e.authenticate(l)
		e.Unsuspend(func() error { return e.connect(l, user, refusal, opened) })
	}()
	return nil
}

func (e *Endpoint) authenticate(l *Login) (user *broker.User, refusal *broker.Error) {
	switch {
	case !l.Anonymous:
		l.Info.Mechanism = "PLAIN"
		return e.Broker.Login(l.User, l.Password, &l.Info)
	case e.Options.CertificateLogin && e.Certificate() != nil:
		l.User, user, refusal = e.Broker.LoginExternal(e.Certificate(), &l.Info)
		l.Info.Mechanism = "EXTERNAL" // afterwards, because the option enables it by itself
		return user, refusal
	case e.Options.NoAnonymous:
		return nil, &broker.Error{Kind: broker.LoginRefused, Text: "login refused", Cause: "anonymous login is disabled"}
	}
	l.Info.Mechanism = "ANONYMOUS"
	return e.Broker.LoginAnonymous(&l.Info)
}

func (e *Endpoint) connect(l *Login, user *broker.User, refusal *broker.Error, opened func() error) error {
	if refusal != nil {
		e.Log(slog.LevelWarn, "login refused", "user", session.Clip(l.User), "reason", refusal.Cause)
		if e.reason = refusal; refusal.Kind == broker.LoginLimited {
			e.phase = closing
			e.SetDeadline(&driver.Deadline{After: broker.LoginPause})
		} else {
			e.Finish(nil)
		}
		return nil
	}
	if e.socket != nil {
		l.Info.Protocol = "Web " + l.Info.Protocol
	}
	if e.Conn, refusal = e.Connect(user, e, &l.Info); refusal != nil {
		return refusal
	}
	if e.Channel, refusal = e.Conn.Open(1, (*sink)(e)); refusal != nil {
		return refusal
	}
	e.SetDeadline(nil)
	e.opened = time.Since(epoch)
	e.Log(slog.LevelInfo, "connection open", "protocol", l.Info.Protocol)
	if refusal = e.Channel.Confirms(); refusal != nil {
		return refusal
	}
	return opened()
}
