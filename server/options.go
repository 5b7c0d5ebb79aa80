package server

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/nodename"
	"github.com/firemq/firemq/internal/vfs"
)

// Options configure a Server. The zero value of a field is its documented default, except the
// listeners, whose defaults are the command's.
type Options struct {
	// AMQP, Fire and HTTP are listener addresses: "host:port", a bare port (all interfaces) or
	// "off" ("" too).
	// Port 0 is any free one, which AMQPAddr, FireAddr and HTTPAddr tell.
	AMQP, Fire, HTTP string
	// Metrics is an additional listener that serves only /metrics and /healthz.
	Metrics string
	// MetricsPerObject serves the series of /metrics/per-object at /metrics.
	MetricsPerObject bool
	// AdminSocket serves the management API without a password on a Unix socket in Data.
	AdminSocket bool

	// AMQPS and Fires are the listeners inside TLS; they need TLSCert and TLSKey.
	AMQPS, Fires string
	Stream       Stream
	MQTT         MQTT
	STOMP        ProtocolListeners
	Kafka        Kafka
	// MoreListeners are further addresses of the messaging listeners, such as "amqp=[::1]:5672".
	MoreListeners []string
	// TLSCert and TLSKey are PEM files: the certificate with its chain, and its key. They are read again
	// when they change, and by ReloadTLS.
	TLSCert, TLSKey string
	// HTTPS serves the same as HTTP, over TLS.
	HTTPS     string
	ClientTLS ClientTLS
	TLS       TLS
	Exposure  Exposure
	OAuth     OAuth
	Proxy     Proxy
	// AuthBackends and AuthMechanisms restrict logins, like the auth settings; nil: all.
	AuthBackends, AuthMechanisms []string
	Auth                         Auth
	Network                      Network

	NoQueueMetrics bool // serve no series that name an object
	EventExchange  bool // publish to amq.rabbitmq.event in DefaultVHost
	NoLinks        bool // start no shovel and no federation link, but keep their definitions

	// Origins are the origins of web pages that may connect over WebSocket, "https://app.example.com",
	// or "*" for all; nil: those of the host that they connect to.
	Origins []string

	Data      string // data directory; not used with Ephemeral
	Ephemeral bool   // keep everything in memory
	NoSync    bool   // confirm after the write to the OS, without waiting for the disk
	// CommitBacklog is the setting storage.commit_backlog; 0: auto, negative: off.
	CommitBacklog time.Duration
	// deliverEarly lets queues deliver a message before its fsync, unless a policy says otherwise.
	deliverEarly bool
	// Bucket configures continuous backup to object storage.
	Bucket BucketOptions
	Trash  TrashOptions
	// Import is a file or directory of definitions that the start loads before it listens; "": none. If anything in it is
	// wrong the start fails and nothing is changed.
	Import string
	// ImportIfChanged skips Import if the definitions are those of the last import.
	ImportIfChanged bool
	// Rules are the defaults and limits that hold across vhosts.
	Rules broker.Rules
	// ClusterName replaces the stored cluster name at every start; "": it is kept.
	ClusterName string
	// NoExtensions restricts delays to x-delayed-message exchanges, and delayed retry and policies with delivery-limit
	// to quorum queues, as in RabbitMQ.
	NoExtensions bool
	// Compatibility selects the behaviour where RabbitMQ's releases conflict.
	Compatibility policy.Series
	// OversizedMessages selects what happens to a large message at its delivery limit.
	OversizedMessages broker.OversizedMode
	// TransferGuard selects when a move, copy or replay stops at its destination.
	TransferGuard broker.TransferGuard
	// GuardOnlyTransfers lets closing a connection and importing messages drop messages by default.
	GuardOnlyTransfers bool
	// Product is the product name that AMQP clients and the HTTP API see; "": FireMQ. With
	// RabbitMQ, they also see the node name that RabbitMQ would have.
	Product string

	// DefaultUser and DefaultPass are the first user, made when there are no users; "": guest.
	DefaultUser, DefaultPass string
	// DefaultTags are that user's tags; nil: administrator.
	DefaultTags []string
	// DefaultConfigure, DefaultWrite and DefaultRead are that user's permissions; "": ".*".
	DefaultConfigure, DefaultWrite, DefaultRead string
	// DefaultVHost is created at the first start; "": "/".
	DefaultVHost string
	// LoopbackUsers may log in from this machine only; nil: guest, empty but not nil: nobody.
	LoopbackUsers []string
	// NoLoginThrottle turns off the throttling of logins after repeated wrong passwords.
	NoLoginThrottle bool

	// MemoryLimit is the resident memory of this process from which on publishers are paused; the Go
	// runtime's own limit is set from it, unless GOMEMLIMIT did. The zero value is no limit: a program
	// that runs a broker inside has memory of its own.
	MemoryLimit MemoryLimit
	// DiskFreeLimit is the free space in bytes of the data directory's file system below which
	// publishers are paused; 0: no limit.
	DiskFreeLimit int64

	// Limits of a connection, and of their number. Zero values are the defaults of the settings.
	MaxConnections   int  // 0: no limit
	MaxMessageSize   int  // bytes of a body
	MaxFrame         int  // bytes of a FireMQ protocol frame
	AMQPFrameMax     int  // frame_max offered to AMQP clients; 0: derived from MaxFrame
	NoCompression    bool // decline FireMQ protocol clients' requests for compression
	ChannelMax       uint16
	Heartbeat        time.Duration // whole seconds; negative: none is offered
	HandshakeTimeout time.Duration
	// ConsumerTimeout is how long a message may wait for its acknowledgement where neither the consumer nor the
	// queue says otherwise; 0: 30 minutes, negative: for ever.
	ConsumerTimeout time.Duration

	NodeName string // "": the host name
	Cluster  Cluster

	Tracing Tracing // the export of spans

	// OnStop is called when an administrator stops the broker over the API; whoever has started it shuts it down.
	// nil: that is refused. It must not wait.
	OnStop func()

	// Log gets the log, with the part it comes from as "module": amqp, broker, cluster, federation, fire, http, loop, tracing; nil: discarded.
	Log     *slog.Logger
	Version string // shown to clients and operators
	// OnReplay is told how far the recovery is, some times a second: the bytes of the journal that are
	// read, of those that are to be, and the records in them.
	OnReplay func(read, of, records int64)

	staticShovels map[string]*linkdef.Shovel // of RabbitMQ's configuration, by name
	linkTLS       linkdef.TLSDefaults        // of RabbitMQ's configuration
	rabbitMQNode  nodename.Variables         // of RabbitMQ's configuration
	inContainer   bool                       // the data directory must be on a volume
	noDefaultUser bool                       // RabbitMQ's configuration names definitions to load

	asRabbitMQServer  bool     // the program has the name rabbitmq-server
	optionalListeners []string // their flags; see findOptionalListeners

	fs vfs.FS // of the journal, a seam for tests; nil: the system's

	now func() int64 // replaces both clocks of the broker, in ms; a seam for tests
}

// Tracing says where the spans of messages go. The zero value is nowhere.
type Tracing struct {
	Endpoint    string        // of an OpenTelemetry collector, http://localhost:4318/v1/traces; "": nothing is traced
	SampleRatio float64       // of the messages that bring no context of their own
	Service     string        // service.name; "": firemq
	Timeout     time.Duration // of a request; 0: 10 s
	Headers     http.Header   // of every request
}
