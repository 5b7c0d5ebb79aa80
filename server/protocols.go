package server

import (
	"crypto/tls"
	"net"
	"strings"

	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session/amqp"
	"github.com/firemq/firemq/session/fmq1"
)

// sessionFactory starts a protocol session on a broker.
type sessionFactory func(*loop.Conn, *instance) loop.Session

// clientPort is one listener for clients.
type clientPort struct {
	protocol    string // in the management API
	name        string // in error messages
	flag, value string // its setting
	secure      bool
	session     sessionFactory
	bound       net.Addr // nil if the listener is off
}

// protocols is the table of client listeners. Binding, TLS, suspending and listing derive from it.
func (s *Server) protocols() []clientPort {
	newAMQP := func(c *loop.Conn, in *instance) loop.Session { return amqp.New(c, in.broker, s.limits.Load().amqp) }
	newFire := func(c *loop.Conn, in *instance) loop.Session { return fmq1.New(c, in.broker, s.limits.Load().fmq1) }
	return append([]clientPort{
		{"amqp", "AMQP", "--amqp", s.opt.AMQP, false, newAMQP, nil},
		{"amqp/ssl", "AMQP over TLS", "--amqps", s.opt.AMQPS, true, newAMQP, nil},
		{"fire", "FireMQ protocol", "--fire", s.opt.Fire, false, newFire, nil},
		{"fire/ssl", "FireMQ protocol over TLS", "--fires", s.opt.Fires, true, newFire, nil},
		{"stream", "Stream", "--stream", s.opt.Stream.Plain.Address, false, s.streamSessions(s.opt.Stream.Plain), nil},
		{"stream/ssl", "Stream over TLS", "--stream-tls", s.opt.Stream.TLS.Address, true, s.streamSessions(s.opt.Stream.TLS), nil},
	}, s.mqttStompPorts()...)
}

// ExtraListener is a client listener for a protocol other than AMQP and FireMQ's own.
type ExtraListener struct {
	Name, Flag string
	Address    string   // as configured
	Bound      net.Addr // nil unless it is listening
}

// ExtraListeners describes the configured listeners, including those that are off.
func (o *Options) ExtraListeners() []ExtraListener { return extra((&Server{opt: *o}).protocols()) }

// ExtraListeners is Options.ExtraListeners with the bound addresses.
func (s *Server) ExtraListeners() []ExtraListener { return extra(s.listeners) }

func extra(ports []clientPort) (list []ExtraListener) {
	for _, p := range ports {
		if base, _, _ := strings.Cut(p.protocol, "/"); base != "amqp" && base != "fire" {
			list = append(list, ExtraListener{p.name, strings.TrimPrefix(p.flag, "--"), p.value, p.bound})
		}
	}
	return list
}

// addr returns the address of the listener that flag configures, or nil.
func (s *Server) addr(flag string) net.Addr {
	for _, l := range s.listeners {
		if l.flag == flag {
			return l.bound
		}
	}
	return nil
}

// bind listens for one kind of clients.
func (s *Server) bind(l *clientPort, addr string) (net.Addr, error) {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	var config *tls.Config
	if l.secure {
		config = s.tlsConfig(s.opt.ClientTLS.Mode)
	}
	return s.loop.Serve(s.behindProxy(l.flag, ln), config, s.handler(l))
}
