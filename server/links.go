package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/server/internal/link"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/amqp"
)

var linkSettings = []Setting{{
	Flag: "no-links", Section: "network", Key: "no_links", Default: "false", kind: boolean,
	Help:  "start no shovels and no federation links, so that a restored copy does not move the messages of other brokers",
	apply: field(func(c *Config) *bool { return &c.Options.NoLinks }, parseBool),
}}

// linkDialer connects shovels and federation links to the broker that stores them, and to others.
type linkDialer struct {
	s           *Server
	b           *broker.Broker
	connections atomic.Uint64
}

// startLinks runs the links of the current broker, which must accept clients.
func (s *Server) startLinks() {
	if s.opt.NoLinks {
		s.log.Warn("shovels and federation links are disabled by --no-links; their definitions are kept")
		return
	}
	d := &linkDialer{s: s, b: s.Broker()}
	s.links.Start(&link.Host{
		Broker: d.b, Dial: d.dial, MaxMessageSize: d.maxMessageSize, Static: s.opt.staticShovels,
		TLS: s.opt.linkTLS, ShovelLog: s.part("shovel"), FederationLog: s.part("federation"),
	})
}

func (d *linkDialer) maxMessageSize() int {
	return cmp.Or(d.s.limits.Load().amqp.MaxMessageSize, session.DefaultMaxMessageSize)
}

func (d *linkDialer) dial(ctx context.Context, uri *linkdef.URI, p broker.Parameter) (net.Conn, error) {
	if uri.Local {
		return d.dialLocal(uri, p)
	}
	nc, err := uri.DialTCP(ctx)
	if err != nil || !auth.IsLocal(nc.RemoteAddr()) {
		return nc, err
	}
	err = d.checkLoopbackUser(uri, p)
	if err != nil {
		nc.Close()
	}
	return nc, err
}

// checkLoopbackUser keeps a remote policymaker from using guest through the broker's own address.
func (d *linkDialer) checkLoopbackUser(uri *linkdef.URI, p broker.Parameter) error {
	if p.Owner == "" {
		return nil
	}
	if mechanism := uri.Mechanism(); mechanism == "ANONYMOUS" || mechanism == "" {
		return errors.New("only an administrator's shovel may log in anonymously on this host; put a user and password in the URI")
	}
	_, stored := d.b.Users().User(uri.User)
	if stored && d.s.opt.usesBackend(auth.InternalLoopback) || d.b.Users().LoopbackOnly(uri.User, nil) != nil {
		return fmt.Errorf("only an administrator's %s may log in as the loopback user '%s'", p.Component, uri.User)
	}
	return nil
}

func (d *linkDialer) dialLocal(uri *linkdef.URI, p broker.Parameter) (net.Conn, error) {
	kind := strings.TrimSuffix(p.Component, "-upstream") // shovel or federation
	o := d.s.limits.Load().amqp
	o.OnlyQueue, o.FrameRoom, o.Partial = uri.OnlyQueue, link.FrameRoom, new(broker.PartialPublishes)
	o.Moves = uri.Moves
	switch {
	case d.s.member == nil && d.s.Suspended():
		return nil, errors.New("client listeners are suspended")
	case uri.HasLogin:
		err := d.checkLoopbackUser(uri, p)
		if err != nil {
			return nil, err
		}
	case p.Owner == "":
		everything := []string{"configure:*/*", "write:*/*", "read:*/*", "tag:impersonator"}
		o.User = broker.UserOf(auth.TokenUser("("+kind+")", everything, time.Now().AddDate(100, 0, 0)))
	default:
		u, ok := d.b.Users().User(p.Owner)
		if !ok {
			return nil, fmt.Errorf("the link's owner '%s' does not exist; set the %s again", p.Owner, p.Component)
		}
		o.User = broker.UserOf(u)
	}
	client, server := net.Pipe()
	origin := forwarded.Origin{Local: pipeAddr("local:0"), Remote: pipeAddr(fmt.Sprint(kind, ":", d.connections.Add(1)))}
	d.s.loop.ServeForwarded(&forwarded.Conn{Conn: server, Origin: origin},
		d.s.localHandler(func(c *loop.Conn, in *instance) loop.Session { return amqp.New(c, in.broker, o) }))
	nc := &forwarded.Conn{Conn: client, Origin: forwarded.Origin{Local: origin.Remote, Remote: origin.Local}}
	return &link.LocalConn{Conn: nc, Partial: o.Partial}, nil
}

// pipeAddr gives an in-memory connection a unique name.
type pipeAddr string

func (pipeAddr) Network() string  { return "pipe" }
func (a pipeAddr) String() string { return string(a) }
