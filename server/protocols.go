package server

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/listeners"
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
	additional  bool     // it comes from Options.MoreListeners
}

// newClientPort completes a row of listeners.Clients.
func newClientPort(flag, value string, session sessionFactory) clientPort {
	l := listeners.Named(flag)
	return clientPort{protocol: l.Protocol, name: l.Title, flag: "--" + flag, value: value, secure: l.TLS, session: session}
}

// protocols gives each of listeners.Clients its address and its sessions. Binding, TLS, suspending and
// listing derive from the result.
func (s *Server) protocols() []clientPort {
	newAMQP := func(c *loop.Conn, in *instance) loop.Session { return amqp.New(c, in.broker, s.limits.Load().amqp) }
	newFire := func(c *loop.Conn, in *instance) loop.Session { return fmq1.New(c, in.broker, s.limits.Load().fmq1) }
	ports := append([]clientPort{
		newClientPort("amqp", s.opt.AMQP, newAMQP),
		newClientPort("amqps", s.opt.AMQPS, newAMQP),
		newClientPort("fire", s.opt.Fire, newFire),
		newClientPort("fires", s.opt.Fires, newFire),
		newClientPort("stream", s.opt.Stream.Plain.Address, s.streamSessions(s.opt.Stream.Plain)),
		newClientPort("stream-tls", s.opt.Stream.TLS.Address, s.streamSessions(s.opt.Stream.TLS)),
		newClientPort("kafka", s.opt.Kafka.Plain.Address, s.kafkaSessions(s.opt.Kafka.Plain)),
		newClientPort("kafka-tls", s.opt.Kafka.TLS.Address, s.kafkaSessions(s.opt.Kafka.TLS)),
	}, s.mqttStompPorts()...)
	for _, item := range s.opt.MoreListeners {
		name, addr, _ := strings.Cut(item, "=")
		if i := slices.IndexFunc(ports, func(p clientPort) bool { return p.flag == "--"+name }); i >= 0 {
			more := ports[i]
			more.value, more.additional = addr, true
			ports = append(ports, more)
		}
	}
	return ports
}

// clientListenerNames returns the flags of the client listeners, without dashes.
func clientListenerNames() []string { return listeners.Flags(listeners.Listener.IsClient) }

// optionalListener returns the setting of a listener that is off by default. Its help begins with title.
func optionalListener(flag, title string, address func(*Config) *string) Setting {
	l := listeners.Named(flag)
	s := Setting{
		Flag: flag, Section: "listeners", Key: strings.ReplaceAll(flag, "-", "_"), Default: "off", Arg: "host:port", kind: listener,
		Help:  title + ", usually " + l.Port + ": host:port, port or off",
		apply: field(address, parseListener),
	}
	if l.TLS {
		s.auto = l.Port
	}
	return s
}

// native reports whether p serves AMQP or the FireMQ protocol.
func (p *clientPort) native() bool {
	base, _, _ := strings.Cut(p.protocol, "/")
	return base == "amqp" || base == "fire"
}

// setting returns the flag that sets p's address.
func (p *clientPort) setting() string {
	if p.additional {
		return "--extra-listeners"
	}
	return p.flag
}

// ExtraListener is a client listener for a protocol other than AMQP and FireMQ's own, or one of
// Options.MoreListeners.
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
		if !p.native() || p.additional {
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

func (s *Server) bindClientPorts() error {
	for i := range s.listeners {
		p := &s.listeners[i]
		addr, on := address(p.value)
		if !on {
			continue
		}
		bound, err := s.bind(p, addr)
		if err == nil {
			p.bound = bound
			continue
		}
		err = bindError(p.name, p.setting(), addr, err)
		if !s.leavesOff(p.setting(), err) {
			return err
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
		config = s.listenerTLS(l.flag)
	}
	return s.loop.Serve(s.behindProxy(l.flag, ln), config, s.handler(l))
}
