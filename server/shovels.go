package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/shovel"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session/amqp"
)

// shovelHost connects shovels to the broker that stores them.
type shovelHost struct {
	s           *Server
	b           *broker.Broker
	connections atomic.Uint64
}

// startShovels runs the shovels of the current broker, which must accept clients.
func (s *Server) startShovels() { s.shovels.Start(&shovelHost{s: s, b: s.Broker()}, s.part("shovel")) }

func (h *shovelHost) ClusterName() string { return h.b.ClusterName() }
func (h *shovelHost) Delays() bool        { return h.b.Extensions() }

func (h *shovelHost) Definitions() (all []shovel.Definition) {
	for _, p := range h.b.Parameters() {
		if p.Component == shovel.Component {
			all = append(all, shovel.Definition{VHost: p.VHost, Name: p.Name, Value: p.Value, Owner: p.Owner, Revision: p.Revision})
		}
	}
	return all
}

func (h *shovelHost) Finished(d shovel.Definition) error {
	return h.b.DeleteParameter(broker.Parameter{VHost: d.VHost, Component: shovel.Component, Name: d.Name, Revision: d.Revision})
}

func (h *shovelHost) Dial(ctx context.Context, uri *shovel.URI, owner string) (net.Conn, error) {
	if uri.Local {
		return h.dialLocal(uri, owner)
	}
	nc, err := uri.DialTCP(ctx)
	if err == nil && auth.IsLocal(nc.RemoteAddr()) {
		if err = h.checkLoopbackUser(uri, owner); err != nil {
			nc.Close()
		}
	}
	return nc, err
}

// checkLoopbackUser keeps a remote policymaker from using guest through the broker's own address.
func (h *shovelHost) checkLoopbackUser(uri *shovel.URI, owner string) error {
	_, stored := h.b.Users().User(uri.User)
	localOnly := stored && h.s.opt.usesBackend(auth.InternalLoopback) || h.b.Users().LoopbackOnly(uri.User, nil) != nil
	if owner != "" && localOnly {
		return fmt.Errorf("only an administrator's shovel may log in as the loopback user '%s'", uri.User)
	}
	return nil
}

func (h *shovelHost) dialLocal(uri *shovel.URI, owner string) (net.Conn, error) {
	o := h.s.limits.Load().amqp
	o.OnlyQueue = uri.OnlyQueue
	switch {
	case h.s.member == nil && h.s.Suspended():
		return nil, errors.New("client listeners are suspended")
	case uri.HasLogin:
		if err := h.checkLoopbackUser(uri, owner); err != nil {
			return nil, err
		}
	case owner == "":
		everything := []string{"configure:*/*", "write:*/*", "read:*/*", "tag:impersonator"}
		o.User = broker.UserOf(auth.TokenUser("(shovel)", everything, time.Now().AddDate(100, 0, 0)))
	default:
		u, ok := h.b.Users().User(owner)
		if !ok {
			return nil, fmt.Errorf("the shovel's owner '%s' does not exist; set the shovel again", owner)
		}
		o.User = broker.UserOf(u)
	}
	client, server := net.Pipe()
	origin := forwarded.Origin{Local: pipeAddr("local:0"), Remote: pipeAddr(fmt.Sprint("shovel:", h.connections.Add(1)))}
	h.s.loop.ServeForwarded(&forwarded.Conn{Conn: server, Origin: origin},
		h.s.localHandler(func(c *loop.Conn, in *instance) loop.Session { return amqp.New(c, in.broker, o) }))
	return client, nil
}

// pipeAddr gives an in-memory connection a unique name.
type pipeAddr string

func (pipeAddr) Network() string  { return "pipe" }
func (a pipeAddr) String() string { return string(a) }
