package server

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/mqtt"
	"github.com/firemq/firemq/session/stomp"
)

// ProtocolListeners configures the listeners of MQTT or STOMP. The zero value is off.
type ProtocolListeners struct {
	TCP, TLS, WebSocket, WebSocketTLS string // as Options.AMQP

	VHost            string // of clients that name none; empty: the default vhost
	NoAnonymous      bool
	CertificateLogin bool
	Origins          string // of web pages, separated by commas; empty: Options.Origins
}

// MQTT configures MQTT, like the mqtt settings. A limit of 0 selects its default.
type MQTT struct {
	ProtocolListeners
	Exchange         string
	MaxSessionExpiry time.Duration // negative for no limit
	RabbitMQTopics   bool          // topic_mapping is "rabbitmq"
	SystemInterval   time.Duration // negative for no $SYS topics
	KeepOversized    bool          // see broker.Options

	MaxSessions, MaxSubscriptions, MaxRetainedBytes, MaxRetainedMessages, Prefetch int
}

var mqttStompSettings = slices.Concat(
	listenerSettings("mqtt", func(c *Config) *ProtocolListeners { return &c.Options.MQTT.ProtocolListeners }),
	listenerSettings("stomp", func(c *Config) *ProtocolListeners { return &c.Options.STOMP }),
	mqttSettings,
)

var mqttSettings = []Setting{
	{
		Flag: "mqtt-exchange", Section: "mqtt", Key: "exchange", Default: "amq.topic", Arg: "name", kind: text,
		Help:  "topic exchange that MQTT messages pass through",
		apply: field(func(c *Config) *string { return &c.Options.MQTT.Exchange }, parseVHost),
	},
	{
		Flag: "mqtt-topic-mapping", Section: "mqtt", Key: "topic_mapping", Default: "lossless", Arg: "name", kind: text,
		Help:  "conversion of topics to routing keys: lossless, or rabbitmq, where a dot separates levels like a slash",
		apply: field(func(c *Config) *bool { return &c.Options.MQTT.RabbitMQTopics }, parseTopicMapping),
	},
	{
		Flag: "mqtt-sys-interval", Section: "mqtt", Key: "sys_interval", Default: "10s", Arg: "duration", kind: duration,
		Help:  "time between updates of the $SYS/broker topics; 0 disables them",
		apply: field(func(c *Config) *time.Duration { return &c.Options.MQTT.SystemInterval }, parseSystemInterval),
	},
	{
		Flag: "mqtt-max-session-expiry", Section: "mqtt", Key: "max_session_expiry", Default: "24h", Arg: "duration", kind: duration,
		Help:  "maximum time for which an offline session is kept; 0 for no limit",
		apply: field(func(c *Config) *time.Duration { return &c.Options.MQTT.MaxSessionExpiry }, parseSessionExpiry),
	},
	{
		Flag: "mqtt-max-sessions", Section: "mqtt", Key: "max_sessions", Default: "100000", Arg: "count", kind: count,
		Help:  "maximum number of persistent sessions per vhost",
		apply: field(func(c *Config) *int { return &c.Options.MQTT.MaxSessions }, countWithin(1, 10_000_000)),
	},
	{
		Flag: "mqtt-max-subscriptions", Section: "mqtt", Key: "max_subscriptions", Default: "0", Arg: "count", kind: count,
		Help:  "maximum number of subscriptions per session; 0 limits them only by memory",
		apply: field(func(c *Config) *int { return &c.Options.MQTT.MaxSubscriptions }, countWithin(0, 10_000_000)),
	},
	{
		Flag: "mqtt-max-retained", Section: "mqtt", Key: "max_retained", Default: "64MiB", Arg: "size", kind: size,
		Help:  "maximum memory for retained messages per vhost",
		apply: field(func(c *Config) *int { return &c.Options.MQTT.MaxRetainedBytes }, sizeWithin(1<<10, 64<<30)),
	},
	{
		Flag: "mqtt-max-retained-messages", Section: "mqtt", Key: "max_retained_messages", Default: "0", Arg: "count", kind: count,
		Help:  "maximum number of retained messages per vhost; 0 limits them only by size",
		apply: field(func(c *Config) *int { return &c.Options.MQTT.MaxRetainedMessages }, countWithin(0, math.MaxInt32)),
	},
	{
		Flag: "mqtt-keep-oversized", Section: "mqtt", Key: "keep_oversized", Default: "false", kind: boolean,
		Help:  "keep a message that exceeds a subscriber's Maximum Packet Size until a dead-letter queue accepts it",
		apply: field(func(c *Config) *bool { return &c.Options.MQTT.KeepOversized }, parseBool),
	},
	{
		Flag: "mqtt-prefetch", Section: "mqtt", Key: "prefetch", Default: "128", Arg: "count", kind: count,
		Help:  "maximum number of unacknowledged messages per client",
		apply: field(func(c *Config) *int { return &c.Options.MQTT.Prefetch }, countWithin(1, math.MaxUint16)),
	},
}

func parseSessionExpiry(text string) (time.Duration, error) {
	d, err := durationWithin(0, math.MaxUint32*time.Second)(text)
	return cmp.Or(d, -1), err
}

func parseSystemInterval(text string) (time.Duration, error) {
	d, err := durationWithin(0, 24*time.Hour)(text)
	return cmp.Or(d, -1), err
}

func parseTopicMapping(text string) (rabbitMQ bool, err error) {
	if text != "lossless" && text != "rabbitmq" {
		return false, errors.New("must be lossless or rabbitmq")
	}
	return text == "rabbitmq", nil
}

// transportFlags returns the listeners of MQTT or STOMP, in the order of addresses.
func transportFlags(name string) [4]string {
	return [4]string{name, name + "s", "web-" + name, "web-" + name + "s"}
}

func (l *ProtocolListeners) addresses() [4]*string {
	return [4]*string{&l.TCP, &l.TLS, &l.WebSocket, &l.WebSocketTLS}
}

func listenerSettings(name string, of func(*Config) *ProtocolListeners) (all []Setting) {
	title := strings.ToUpper(name)
	for i, flag := range transportFlags(name) {
		all = append(all, optionalListener(flag, listeners.Named(flag).Title, func(c *Config) *string { return of(c).addresses()[i] }))
	}
	return append(all, Setting{
		Flag: name + "-vhost", Section: name, Key: "vhost", Default: "", Arg: "name", kind: text,
		Help:  "vhost of " + title + " clients that name none; leave empty for the default vhost",
		apply: field(func(c *Config) *string { return &of(c).VHost }, parseText),
	}, Setting{
		Flag: name + "-anonymous", Section: name, Key: "anonymous", Default: "true", kind: boolean,
		Help:  "accept " + title + " clients without credentials; see auth.anonymous_user",
		apply: field(func(c *Config) *bool { return &of(c).NoAnonymous }, parseNegated),
	}, Setting{
		Flag: name + "-certificate-login", Section: name, Key: "certificate_login", Default: "false", kind: boolean,
		Help:  "log " + title + " clients without credentials in with their TLS certificate",
		apply: field(func(c *Config) *bool { return &of(c).CertificateLogin }, parseBool),
	}, Setting{
		Flag: "web-" + name + "-origins", Section: name, Key: "web_origins", Default: "", Arg: "origins", kind: list,
		Help:  "comma-separated origins allowed to use " + title + " over WebSocket; leave empty for listeners.ws_origins",
		apply: field(func(c *Config) *string { return &of(c).Origins }, parseOriginList),
	})
}

func parseOriginList(text string) (string, error) {
	origins, err := parseOrigins(text)
	return strings.Join(origins, ","), err
}

func (l *ProtocolListeners) origins(o *Options) []string {
	if l.Origins == "" {
		return o.Origins
	}
	return strings.Split(l.Origins, ",")
}

// endpointOptions returns the session options of each transport. o has the reloadable ones.
func (s *Server) endpointOptions(name string, l *ProtocolListeners, o *Options) (all [4]session.Options) {
	for i, flag := range transportFlags(name) {
		all[i] = session.Options{
			MaxMessageSize: o.MaxMessageSize, HandshakeTimeout: o.HandshakeTimeout, VHost: cmp.Or(l.VHost, s.opt.DefaultVHost),
			NoAnonymous: l.NoAnonymous, CertificateLogin: l.CertificateLogin, WebSocket: listeners.Named(flag).WebSocket,
			Origins: l.origins(&s.opt), Proxies: s.opt.Proxy.Trusted, Pauses: &s.pauses, Log: s.part(name),
		}
	}
	return all
}

func (s *Server) mqttStompPorts() []clientPort {
	ports := func(name string, l *ProtocolListeners, start func(int, *loop.Conn, *instance) loop.Session) (list []clientPort) {
		for i, flag := range transportFlags(name) {
			session := func(c *loop.Conn, in *instance) loop.Session { return start(i, c, in) }
			list = append(list, newClientPort(flag, *l.addresses()[i], session))
		}
		return list
	}
	return slices.Concat(
		ports("mqtt", &s.opt.MQTT.ProtocolListeners, func(i int, c *loop.Conn, in *instance) loop.Session {
			return in.mqtt.New(c, &s.limits.Load().mqtt[i])
		}),
		ports("stomp", &s.opt.STOMP, func(i int, c *loop.Conn, in *instance) loop.Session {
			return stomp.New(c, in.broker, &s.limits.Load().stomp[i], s.opt.Version)
		}),
	)
}

// openMQTT restores a broker's MQTT state. That happens even if the listeners are off, so that
// sessions expire and other cluster nodes can forward clients.
func (s *Server) openMQTT(in *instance) (err error) {
	o := &s.opt.MQTT
	in.mqtt, err = mqtt.Open(in.broker, mqtt.HubOptions{
		Exchange: o.Exchange, MaxSessionExpiry: o.MaxSessionExpiry, MaxSessions: o.MaxSessions, Prefetch: o.Prefetch,
		MaxSubscriptions: o.MaxSubscriptions, MaxRetainedBytes: int64(o.MaxRetainedBytes),
		MaxRetainedMessages: o.MaxRetainedMessages, Log: s.part("mqtt"),
		RabbitMQTopics: o.RabbitMQTopics, SystemInterval: o.SystemInterval, Version: s.opt.Version,
		MemoryLimit: func() int64 { return s.Resources().MemoryLimit },
	})
	return err
}

// mqttHubOf returns nil unless b is the current broker.
func (s *Server) mqttHubOf(b *broker.Broker) *mqtt.Hub {
	if in := s.current.Load(); in.broker == b {
		return in.mqtt
	}
	return nil
}
