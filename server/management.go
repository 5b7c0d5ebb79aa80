package server

import (
	"cmp"
	"net"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/session/kafka"
)

// listenHTTP binds the management and metrics listeners. It closes o.Admin if it fails.
func (s *Server) listenHTTP(o mgmt.Options) (err error) {
	o.MetricsPerObject, o.Node = s.opt.MetricsPerObject, s.nodeName()
	private.Of(&o).SetRabbitMQName(s.rabbitMQName())
	private.Of(&o).SetAMQPPorts(s.amqpPorts())
	if !s.opt.Ephemeral {
		o.Archive, o.Offload = s.backup, s.offloadStatus
	}
	if s.bucket != nil {
		o.Bucket = s.bucket
	}
	if s.member != nil {
		o.Cluster, o.Transfer, o.Provisional = s.member, s.member.Transfer, s.member.provisional
		o.AwaitStop = s.member.AwaitStop
		o.EntryNode = s.member.EntryNode
	}
	o.NoQueueMetrics, o.PathPrefix = s.opt.NoQueueMetrics, s.opt.Proxy.PathPrefix
	o.MQTT = func() mgmt.MQTTStats { return s.current.Load().mqtt.Stats() }
	o.MQTTHub = s.mqttHubOf
	o.KafkaHub, o.KafkaPermissionPrefixes = s.kafkaHubOf, s.opt.Kafka.PermissionPrefixes
	o.KafkaOptions = s.topicOptions
	o.KafkaVHost = cmp.Or(s.opt.Kafka.VHost, s.opt.DefaultVHost, "/")
	o.HandshakeTimeout = s.handshakeTimeout
	o.Shovels = &s.links
	o.SSO = s.sso()
	o.FailingBackends = s.failingBackends
	o.Monitoring = s.monitoring()
	o.Exposure = s.exposure()
	o.WrapHTTP = func(l net.Listener) net.Listener { return s.behindProxy("--http", l) }
	if h, ok := s.log.Handler().(*moduleHandler); ok {
		o.SetLogLevel = h.setLevels
	}
	defer func() {
		for _, l := range []net.Listener{o.HTTPS, o.Metrics, o.MetricsTLS, o.Admin} {
			if err != nil && l != nil {
				l.Close()
			}
		}
	}()
	if addr, on := address(s.opt.HTTPS); on {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return bindError("HTTPS", "--https", addr, err)
		}
		o.HTTPS, o.TLS, s.httpsAddr = s.behindProxy("--https", l), s.listenerTLS("--https"), l.Addr()
	}
	if addr, on := address(s.opt.Metrics); on {
		if o.Metrics, err = net.Listen("tcp", addr); err != nil {
			return bindError("metrics", "--metrics", addr, err)
		}
		s.metricsAddr = o.Metrics.Addr()
	}
	if addr, on := address(s.opt.TLS.Metrics); on {
		o.MetricsTLS, err = net.Listen("tcp", addr)
		if err != nil {
			return bindError("metrics", "--metrics-tls", addr, err)
		}
		o.MetricsTLSConfig, s.metricsTLSAddr = s.listenerTLS("--metrics-tls"), o.MetricsTLS.Addr()
	}
	addr, on := address(s.opt.HTTP)
	if !on {
		if o.HTTPS == nil && o.Metrics == nil && o.MetricsTLS == nil && o.Admin == nil && s.member == nil {
			return nil
		}
		addr = "off"
	}
	s.http, err = mgmt.Listen(addr, o)
	if err != nil && s.leavesOff("--http", bindError("HTTP", "--http", addr, err)) {
		s.http, err = mgmt.Listen("off", o)
	}
	if err != nil {
		return bindError("HTTP", "--http", addr, err)
	}
	s.httpAddr = s.http.Addr()
	return nil
}

// listenAdmin returns nil if there can be no admin socket, as on a file system without sockets. That
// is not fatal, because the HTTP listener offers the same operations.
func (s *Server) listenAdmin() net.Listener {
	if !s.opt.AdminSocket || s.opt.Ephemeral || !adminsock.Supported {
		return nil
	}
	l, err := adminsock.Listen(s.opt.Data)
	switch {
	case vfs.Full(err):
		s.log.Warn("cannot create admin socket until there is disk space; local commands need credentials", "error", err)
		return adminsock.Postpone(s.opt.Data, func() { s.log.Info("admin socket created") })
	case err != nil:
		s.log.Warn("cannot create admin socket; local commands need credentials", "error", err)
	}
	return l
}

// kafkaHubOf returns nil unless b is the current broker.
func (s *Server) kafkaHubOf(b *broker.Broker) *kafka.Hub {
	in := s.current.Load()
	if in.broker != b {
		return nil
	}
	return in.groups
}

// MetricsAddrs returns the addresses of the metrics listeners. One that is off is nil.
func (s *Server) MetricsAddrs() (plain, secure net.Addr) { return s.metricsAddr, s.metricsTLSAddr }
