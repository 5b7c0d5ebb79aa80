package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/tlsnames"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/kafka"
)

// Kafka configures the Kafka protocol. The zero value is off.
type Kafka struct {
	Plain, TLS StreamListener

	VHost            string // empty: the default vhost
	NoAnonymous      bool
	CertificateLogin bool
	NoAutoCreate     bool
	Partitions       int // of a new topic that names no number; 0: 1

	CertificateWithoutUser bool   // see broker.LoginOptions
	PrincipalMappingRules  string // Kafka's ssl.principal.mapping.rules

	PermissionPrefixes bool // see kafka.Options
	SuperStreamKeys    bool // see broker.Options

	ACLRequests string // "auto" (or empty), "on" or "off"
	MaxVersions string // "latest" (or empty), "0.5.0", "0.4.0", "0.3.0" or "0.2.0"

	Limits         kafka.Limits
	ProducerExpiry time.Duration // 0: one day
}

// format returns the data format that a cluster should allow. Clients negotiate their request
// versions before they use a feature, so the cluster version cannot wait for a first use.
func (k *Kafka) format() int {
	if !k.enabled() {
		return 0
	}
	return dataformat.Kafka44
}

// maxFormat returns the newest data format whose request versions may be advertised. The cap names
// a release instead of single APIs, because clients expect versions and features to fit together.
func (k *Kafka) maxFormat() int {
	switch k.MaxVersions {
	case "0.2.0":
		return dataformat.Kafka4
	case "0.3.0", "0.4.0": // these releases have the same request versions
		return dataformat.Kafka44
	case "0.5.0":
		return dataformat.ConsumerLimit
	}
	return dataformat.Newest
}

func (k *Kafka) enabled() bool {
	_, plain := address(k.Plain.Address)
	_, secure := address(k.TLS.Address)
	return plain || secure
}

func (k *Kafka) servesACLs(acls *broker.ACLs) bool {
	return k.ACLRequests == "on" || k.ACLRequests != "off" && acls.Enabled()
}

var (
	parseACLRequests = choiceOf("auto", "on", "off")
	parseMaxVersions = choiceOf("latest", "0.5.0", "0.4.0", "0.3.0", "0.2.0")
)

func parseMappingRules(text string) (string, error) {
	_, err := tlsnames.ParseRules(text)
	return text, err
}

var kafkaSettings = []Setting{
	optionalListener("kafka", "Kafka protocol listener", func(c *Config) *string { return &c.Options.Kafka.Plain.Address }),
	optionalListener("kafka-tls", "Kafka protocol over TLS", func(c *Config) *string { return &c.Options.Kafka.TLS.Address }),
	{
		Flag: "kafka-advertised", Section: "kafka", Key: "advertised", Default: "", Arg: "host:port", kind: text,
		Help:  "address at which Kafka clients reach this node, or a load balancer; leave empty to derive it",
		apply: func(c *Config, text string) error { return c.Options.Kafka.Plain.parseAdvertised(text) },
	},
	{
		Flag: "kafka-tls-advertised", Section: "kafka", Key: "tls_advertised", Default: "", Arg: "host:port", kind: text,
		Help:  "advertised address for TLS clients; leave empty for the host of kafka.advertised and the TLS listener's port",
		apply: func(c *Config, text string) error { return c.Options.Kafka.TLS.parseAdvertised(text) },
	},
	{
		Flag: "kafka-vhost", Section: "kafka", Key: "vhost", Default: "", Arg: "name", kind: text,
		Help:  "vhost of Kafka clients; leave empty for the default vhost",
		apply: field(func(c *Config) *string { return &c.Options.Kafka.VHost }, parseText),
	},
	{
		Flag: "kafka-anonymous", Section: "kafka", Key: "anonymous", Default: "true", kind: boolean,
		Help:  "accept Kafka clients without credentials; see auth.anonymous_user",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.NoAnonymous }, parseNegated),
	},
	{
		Flag: "kafka-certificate-login", Section: "kafka", Key: "certificate_login", Default: "false", kind: boolean,
		Help:  "log Kafka clients without credentials in with their TLS certificate",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.CertificateLogin }, parseBool),
	},
	{
		Flag: "kafka-certificate-without-user", Section: "kafka", Key: "certificate_without_user", Default: "false", kind: boolean,
		Help:  "with kafka.certificate_login, also accept a certificate that has an Allow ACL but no user",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.CertificateWithoutUser }, parseBool),
	},
	{
		Flag: "kafka-principal-mapping-rules", Section: "kafka", Key: "principal_mapping_rules", Default: "", Arg: "rules", kind: text,
		Help:  "derive a certificate's name in ACLs from its subject, like Kafka's ssl.principal.mapping.rules",
		apply: field(func(c *Config) *string { return &c.Options.Kafka.PrincipalMappingRules }, parseMappingRules),
	},
	{
		Flag: "kafka-permission-prefixes", Section: "kafka", Key: "permission_prefixes", Default: "false", kind: boolean,
		Help:  "check permissions for groups as @group:NAME and for transactional IDs as @transaction:NAME",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.PermissionPrefixes }, parseBool),
	},
	{
		Flag: "kafka-auto-create", Section: "kafka", Key: "auto_create", Default: "true", kind: boolean,
		Help:  "create a missing topic when a client with the configure permission asks for it",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.NoAutoCreate }, parseNegated),
	},
	{
		Flag: "kafka-partitions", Section: "kafka", Key: "partitions", Default: "1", Arg: "count", kind: count,
		Help:  "number of partitions of a new topic, unless the client specifies it",
		apply: field(func(c *Config) *int { return &c.Options.Kafka.Partitions }, countWithin(1, broker.MaxPartitions)),
	},
	{
		Flag: "kafka-super-stream-keys", Section: "kafka", Key: "super_stream_keys", Default: "false", kind: boolean,
		Help:  "give Kafka consumers the routing key of a message that was published to a super stream as its key",
		apply: field(func(c *Config) *bool { return &c.Options.Kafka.SuperStreamKeys }, parseBool),
	},
	{
		Flag: "kafka-max-versions", Section: "kafka", Key: "max_versions", Default: "latest", Arg: "release", kind: text,
		Help:  "advertise only the request versions of this FireMQ release: latest, 0.5.0, 0.4.0, 0.3.0 or 0.2.0",
		apply: field(func(c *Config) *string { return &c.Options.Kafka.MaxVersions }, parseMaxVersions),
	},
	{
		Flag: "kafka-acl-requests", Section: "kafka", Key: "acl_requests", Default: "auto", Arg: "mode", kind: text,
		Help:  "let Kafka clients list and change ACLs: on, off, or auto (upgraded data can need an operator to add the first ACL); stored ACLs always apply",
		apply: field(func(c *Config) *string { return &c.Options.Kafka.ACLRequests }, parseACLRequests),
	},
	kafkaDuration("transaction_max_timeout", "15m", "highest transaction.timeout.ms that a producer may set",
		func(k *Kafka) *time.Duration { return &k.Limits.MaxTransactionTimeout }),
	kafkaDuration("transactional_id_expiry", "168h", "time after which an unused transactional ID is forgotten",
		func(k *Kafka) *time.Duration { return &k.Limits.TransactionalIDExpiry }),
	kafkaDuration("producer_expiry", "24h", "time for which a partition detects the duplicates of an idle producer",
		func(k *Kafka) *time.Duration { return &k.ProducerExpiry }),
	kafkaDuration("offset_expiry", "168h", "time after which a group without members loses its offsets",
		func(k *Kafka) *time.Duration { return &k.Limits.OffsetExpiry }),
	kafkaDuration("min_session_timeout", "6s", "lowest session timeout that a consumer or a group may set",
		func(k *Kafka) *time.Duration { return &k.Limits.MinSessionTimeout }),
	kafkaDuration("max_session_timeout", "30m", "highest session timeout that a consumer or a group may set",
		func(k *Kafka) *time.Duration { return &k.Limits.MaxSessionTimeout }),
	kafkaDuration("consumer_session_timeout", "45s", "default session timeout with group.protocol=consumer",
		func(k *Kafka) *time.Duration { return &k.Limits.SessionTimeout }),
	kafkaDuration("consumer_heartbeat", "5s", "default heartbeat interval with group.protocol=consumer; at most half of the session timeout applies",
		func(k *Kafka) *time.Duration { return &k.Limits.HeartbeatInterval }),
	{
		Flag: "kafka-coordinator-memory", Section: "kafka", Key: "coordinator_memory", Default: "256MiB", Arg: "size", kind: size,
		Help:  "memory for groups and their offsets, and as much again for transactional IDs; at the limit, the longest-idle ones are deleted",
		apply: field(func(c *Config) *int { return &c.Options.Kafka.Limits.Memory }, sizeWithin(1<<20, 64<<30)),
	},
}

func kafkaDuration(key, initial, help string, at func(*Kafka) *time.Duration) Setting {
	const century = 100 * 365 * 24 * time.Hour
	kafkaSection := section[Kafka]{name: "kafka", of: func(c *Config) *Kafka { return &c.Options.Kafka }}
	row := Setting{Default: initial, Arg: "duration", kind: duration, Help: help}
	return sectionSetting(kafkaSection, key, row, at, durationWithin(100*time.Millisecond, century))
}

func (k *Kafka) check() error {
	if l := k.Limits.WithDefaults(); l.MinSessionTimeout > l.MaxSessionTimeout {
		return errors.New("kafka.min_session_timeout exceeds kafka.max_session_timeout; change one of them")
	}
	return nil
}

// checkChoices covers the options of an embedding program, which no setting has parsed.
func (k *Kafka) checkChoices() error {
	if _, err := parseACLRequests(cmp.Or(k.ACLRequests, "auto")); err != nil {
		return fmt.Errorf("invalid kafka.acl_requests: %w", err)
	}
	if _, err := parseMaxVersions(cmp.Or(k.MaxVersions, "latest")); err != nil {
		return fmt.Errorf("invalid kafka.max_versions: %w", err)
	}
	return nil
}

// parseAdvertised reads a host with an optional port.
func (l *StreamListener) parseAdvertised(text string) error {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = text, "0"
	}
	l.AdvertisedHost, err = parseHost(host)
	if err != nil || net.ParseIP(host).IsUnspecified() {
		return errors.New("expected a host that clients can reach and an optional port, such as broker.example.com:9092")
	}
	l.AdvertisedPort, err = parsePort(port)
	return err
}

// advertised returns the address for the clients of a listener. Without a host or a port, the session
// uses that of the address that the client reached.
func (s *Server) advertised(l, plain StreamListener) (host string, port int) {
	host, port = cmp.Or(l.AdvertisedHost, plain.AdvertisedHost), l.AdvertisedPort
	// A relayed client reached another node, whose port may not go with this node's host.
	if host != "" && port == 0 && s.member != nil {
		addr, _ := address(l.Address)
		_, text, _ := net.SplitHostPort(addr)
		port, _ = strconv.Atoi(text)
	}
	return host, port
}

// kafkaOptions returns the session options. o has the reloadable ones.
func (s *Server) kafkaOptions(o *Options) kafka.Options {
	k := &s.opt.Kafka
	return kafka.Options{
		NoAutoCreate: k.NoAutoCreate, Partitions: k.Partitions, PermissionPrefixes: k.PermissionPrefixes,
		MaxFormat: k.maxFormat(), ServesACLs: k.servesACLs,
		Options: session.Options{
			MaxMessageSize: o.MaxMessageSize, HandshakeTimeout: o.HandshakeTimeout, VHost: cmp.Or(k.VHost, s.opt.DefaultVHost),
			NoAnonymous: k.NoAnonymous, CertificateLogin: k.CertificateLogin, Pauses: &s.pauses, Log: s.part("kafka"),
		},
	}
}

// topicOptions returns the session options that concern topics.
func (s *Server) topicOptions() kafka.Options {
	o := s.limits.Load().kafka
	if s.member != nil {
		o.Nodes = func() int { return len(s.member.kafkaNodes.members(false)) }
	}
	return o
}

func (s *Server) kafkaSessions(l StreamListener) sessionFactory {
	return func(c *loop.Conn, in *instance) loop.Session {
		o := s.limits.Load().kafka
		o.Host, o.Port = s.advertised(l, s.opt.Kafka.Plain)
		if s.member != nil {
			_, secure := c.TLS()
			members := func() []kafka.Member { return s.member.kafkaNodes.members(secure) }
			o.Members, o.Nodes = members, func() int { return len(members()) }
			o.EntryNode = cmp.Or(s.member.EntryNode(c.LocalAddr()), s.opt.NodeName)
		}
		return kafka.New(c, in.broker, in.groups, o)
	}
}

func (p *clientPort) speaksKafka() bool { return p.flag == "--kafka" || p.flag == "--kafka-tls" }

// resuming starts sessions for a connection that may have had another leader. Only Kafka's can.
func resuming(start sessionFactory, r forwarded.Resumption) sessionFactory {
	return func(c *loop.Conn, in *instance) loop.Session {
		started := start(c, in)
		if k, ok := started.(*kafka.Session); ok {
			k.Resume(r.Answered, r.Challenge)
		}
		return started
	}
}
