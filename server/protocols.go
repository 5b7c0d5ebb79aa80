package server

import (
	"crypto/tls"
	"net"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session/amqp"
	"github.com/firemq/firemq/session/fmq1"
)

// sessionFactory starts a protocol session on a broker.
type sessionFactory func(*loop.Conn, *broker.Broker) loop.Session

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
	newAMQP := func(c *loop.Conn, b *broker.Broker) loop.Session { return amqp.New(c, b, s.limits.Load().amqp) }
	newFire := func(c *loop.Conn, b *broker.Broker) loop.Session { return fmq1.New(c, b, s.limits.Load().fmq1) }
	return []clientPort{
		{"amqp", "AMQP", "--amqp", s.opt.AMQP, false, newAMQP, nil},
		{"amqp/ssl", "AMQP over TLS", "--amqps", s.opt.AMQPS, true, newAMQP, nil},
		{"fire", "FireMQ protocol", "--fire", s.opt.Fire, false, newFire, nil},
		{"fire/ssl", "FireMQ protocol over TLS", "--fires", s.opt.Fires, true, newFire, nil},
	}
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
