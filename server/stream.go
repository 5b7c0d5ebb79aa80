package server

import (
	"errors"
	"net"
	"strconv"
	"strings"

	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session/stream"
)

// Stream configures RabbitMQ's stream protocol. The zero value is off.
type Stream struct {
	Plain, TLS StreamListener
	FrameMax   int // 0: 1 MiB
}

// StreamListener is one listener of the stream protocol or the Kafka protocol.
type StreamListener struct {
	Address        string // as Options.AMQP
	AdvertisedHost string // empty: the address that the client reached
	AdvertisedPort int    // 0: the listener's port
}

var streamSettings = []Setting{
	optionalListener("stream", "RabbitMQ stream protocol listener", func(c *Config) *string { return &c.Options.Stream.Plain.Address }),
	optionalListener("stream-tls", "stream protocol over TLS", func(c *Config) *string { return &c.Options.Stream.TLS.Address }),
	{
		Flag: "stream-host", Section: "stream", Key: "advertised_host", Default: "", Arg: "host", kind: text,
		Help:  "host that stream clients are told to connect to; leave empty for the address that each client reached",
		apply: field(func(c *Config) *string { return &c.Options.Stream.Plain.AdvertisedHost }, parseHost),
	},
	{
		Flag: "stream-port", Section: "stream", Key: "advertised_port", Default: "0", Arg: "port", kind: count,
		Help:  "port that stream clients are told to connect to; 0 is the listener's port",
		apply: field(func(c *Config) *int { return &c.Options.Stream.Plain.AdvertisedPort }, parsePort),
	},
	{
		Flag: "stream-tls-host", Section: "stream", Key: "advertised_tls_host", Default: "", Arg: "host", kind: text,
		Help:  "advertised host for TLS clients, if it differs from stream.advertised_host",
		apply: field(func(c *Config) *string { return &c.Options.Stream.TLS.AdvertisedHost }, parseHost),
	},
	{
		Flag: "stream-tls-port", Section: "stream", Key: "advertised_tls_port", Default: "0", Arg: "port", kind: count,
		Help:  "advertised port for TLS clients; 0 is the listener's port",
		apply: field(func(c *Config) *int { return &c.Options.Stream.TLS.AdvertisedPort }, parsePort),
	},
	{
		Flag: "stream-frame-max", Section: "stream", Key: "frame_max", Default: "1MiB", Arg: "size", kind: size,
		Help:  "maximum frame size advertised to stream clients",
		apply: field(func(c *Config) *int { return &c.Options.Stream.FrameMax }, sizeWithin(minFrame, maxFrame)),
	},
}

func parseHost(text string) (string, error) {
	if net.ParseIP(text) == nil && (len(text) > 255 || strings.ContainsAny(text, ":/ ")) {
		return "", errors.New("expected a host name or an IP address, without a port")
	}
	return text, nil
}

func parsePort(text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0, errors.New("expected a port between 0 and 65535")
	}
	return int(port), nil
}

func (s *Server) streamSessions(l StreamListener) sessionFactory {
	return func(c *loop.Conn, in *instance) loop.Session {
		o := s.limits.Load().stream
		o.Host, o.Port = s.advertised(l, s.opt.Stream.Plain)
		return stream.New(c, in.broker, o)
	}
}
