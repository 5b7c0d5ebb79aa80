// Package api holds the JSON types of the management API, which the broker writes and "firemq ctl" and tests
// read. Fields have RabbitMQ's names and meaning (see docs/http-api.md). The tag "part" of a field
// is the broker's: what it need not find out for those who do not ask for the field.
package api

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/jsonobject"
)

// Path is where something is in the API: first, and names, which are escaped.
func Path(first string, names ...string) string {
	var b strings.Builder
	b.WriteString("/api/" + first)
	for _, n := range names {
		b.WriteByte('/')
		switch n {
		case ".", "..":
			b.WriteString(strings.ReplaceAll(n, ".", "%2E"))
		default:
			b.WriteString(url.PathEscape(n))
		}
	}
	return b.String()
}

// Details go with a counter or a length: its change a second, and samples where they were asked for.
type Details struct {
	Rate    float64  `json:"rate"`
	Avg     *float64 `json:"avg,omitempty"`
	AvgRate *float64 `json:"avg_rate,omitempty"`
	Samples []Sample `json:"samples,omitempty"` // the newest first
}

// Sample is one value at a time, in Unix ms.
type Sample struct {
	Sample    int64 `json:"sample"`
	Timestamp int64 `json:"timestamp"`
}

// Stat is one counter of Stats.
type Stat struct {
	Name    string
	Total   uint64
	Details Details
}

// Stats are counters with their rates, in JSON one object: "publish" and "publish_details".
type Stats []Stat

// Total is the counter of that name, 0 if it is not there.
func (s Stats) Total(name string) uint64 {
	for i := range s {
		if s[i].Name == name {
			return s[i].Total
		}
	}
	return 0
}

// Rate is the change a second of the counter of that name.
func (s Stats) Rate(name string) float64 {
	for i := range s {
		if s[i].Name == name {
			return s[i].Details.Rate
		}
	}
	return 0
}

func (s *Stats) UnmarshalJSON(p []byte) error {
	var m map[string]json.RawMessage
	// RabbitMQ writes [] for some empty objects.
	if err := json.Unmarshal(p, &m); err != nil && string(p) != "[]" {
		return err
	}
	*s = nil
	for name, raw := range m {
		if strings.HasSuffix(name, "_details") {
			continue
		}
		stat := Stat{Name: name}
		if err := json.Unmarshal(raw, &stat.Total); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if raw, ok := m[name+"_details"]; ok {
			if err := json.Unmarshal(raw, &stat.Details); err != nil {
				return fmt.Errorf("%s_details: %w", name, err)
			}
		}
		*s = append(*s, stat)
	}
	return nil
}

// GarbageCollection is nothing here; clients expect it.
type GarbageCollection struct {
	FullsweepAfter  int `json:"fullsweep_after"`
	MaxHeapSize     int `json:"max_heap_size"`
	MinBinVheapSize int `json:"min_bin_vheap_size"`
	MinHeapSize     int `json:"min_heap_size"`
	MinorGCs        int `json:"minor_gcs"`
}

// Lengths are the messages of a queue, a vhost or all.
type Lengths struct {
	Messages              int     `json:"messages"`
	MessagesDetails       Details `json:"messages_details" part:"rates"`
	Ready                 int     `json:"messages_ready"`
	ReadyDetails          Details `json:"messages_ready_details" part:"rates"`
	Unacknowledged        int     `json:"messages_unacknowledged"`
	UnacknowledgedDetails Details `json:"messages_unacknowledged_details" part:"rates"`
}

// Queue is one queue.
type Queue struct {
	Name                      string         `json:"name"`
	VHost                     string         `json:"vhost"`
	Type                      string         `json:"type" part:"settings"`
	Durable                   bool           `json:"durable" part:"settings"`
	AutoDelete                bool           `json:"auto_delete" part:"settings"`
	Exclusive                 bool           `json:"exclusive" part:"settings"`
	Arguments                 map[string]any `json:"arguments" part:"settings"`
	Node                      string         `json:"node"`
	State                     string         `json:"state"`
	Policy                    *string        `json:"policy" part:"settings"`
	OperatorPolicy            *string        `json:"operator_policy" part:"settings"`
	EffectivePolicyDefinition map[string]any `json:"effective_policy_definition" part:"settings"`
	Lengths
	Consumers           int     `json:"consumers"`
	ConsumerUtilisation float64 `json:"consumer_utilisation"`
	ConsumerCapacity    float64 `json:"consumer_capacity"`
	Memory              int64   `json:"memory"`
	MessagesRAM         int     `json:"messages_ram"`
	MessagesReadyRAM    int     `json:"messages_ready_ram"`
	MessagesUnackedRAM  int     `json:"messages_unacknowledged_ram"`
	MessagesPersistent  int     `json:"messages_persistent"`
	MessagesDelayed     int     `json:"messages_delayed"`
	MessagesRetrying    int     `json:"messages_retrying,omitempty"`               // the part of MessagesDelayed that waits for a retry
	NextDelayedAt       int64   `json:"next_delayed_at,omitempty" part:"settings"` // Unix ms, like the next
	LastDelayedAt       int64   `json:"last_delayed_at,omitempty" part:"settings"`
	DelayedRetry        string  `json:"delayed_retry,omitempty" part:"settings"`
	ByPriority          any     `json:"messages_by_priority,omitempty" part:"settings"` // an object, for a quorum queue
	ActivePriorities    *int    `json:"messages_active_priorities,omitempty" part:"settings"`
	DeliveryLimit       any     `json:"delivery_limit,omitempty" part:"settings"` // a number or "unlimited"
	DeliverEarly        bool    `json:"deliver_early,omitempty" part:"settings"`  // from a policy or the broker's setting

	// The settings of a work queue, from its arguments and policies.
	DeliveryRate     float64 `json:"delivery_rate,omitempty" part:"settings"`
	DeliveryBurst    int64   `json:"delivery_burst,omitempty" part:"settings"`
	MaxUnacked       int64   `json:"max_unacked,omitempty" part:"settings"`
	GroupBy          string  `json:"group_by,omitempty" part:"settings"`
	GroupConcurrency int64   `json:"group_concurrency,omitempty" part:"settings"`
	MessageGroups    *int    `json:"message_groups,omitempty" part:"settings"` // with a ready message or a slot in use

	// Only a stream has the next four fields. CommittedOffset is -1 before its first message.
	Segments        *int    `json:"segments,omitempty"`
	FirstOffset     *uint64 `json:"first_offset,omitempty"`
	CommittedOffset *int64  `json:"committed_offset,omitempty"`
	MaxOffsetLag    *uint64 `json:"max_offset_lag,omitempty"`
	// Only a stream has the next five fields. The first two add up to MessageBytes.
	LocalBytes        *int64  `json:"local_bytes,omitempty"`
	OffloadedBytes    *int64  `json:"offloaded_bytes,omitempty"`
	OffloadedSegments *int    `json:"offloaded_segments,omitempty"` // a part of Segments
	FirstLocalOffset  *uint64 `json:"first_local_offset,omitempty"`
	ColdReadBytes     *int64  `json:"cold_read_bytes,omitempty"` // since the broker's start
	// KafkaConsumers is the part of Consumers that are members of Kafka groups.
	KafkaConsumers int `json:"kafka_consumers,omitempty"`
	// LastStableOffset is the first offset of a stream's oldest open Kafka transaction, if it has one.
	LastStableOffset *uint64 `json:"last_stable_offset,omitempty"`
	// SkippedOffsets has the first and the last offset of each gap that a restore has left, newest first.
	SkippedOffsets [][]uint64 `json:"skipped_offsets,omitempty"`

	Compaction *StreamCompaction `json:"compaction,omitempty"` // only a compacted stream has it

	// Readers counts a stream's consumers by the node that reads for them.
	Readers map[string]int `json:"readers,omitempty" part:"settings"`

	// Only a classic queue has these. They count the ready messages that are only on disk.
	MessagesPagedOut     *int   `json:"messages_paged_out,omitempty" part:"settings"`
	MessageBytesPagedOut *int64 `json:"message_bytes_paged_out,omitempty" part:"settings"`

	// Only a quorum queue has these. The first three add up to Ready.
	ReadyHigh     *int `json:"messages_ready_high,omitempty" part:"settings"`
	ReadyNormal   *int `json:"messages_ready_normal,omitempty" part:"settings"`
	ReadyReturned *int `json:"messages_ready_returned,omitempty" part:"settings"`
	Publishers    *int `json:"publishers,omitempty" part:"settings"` // open channels that have published

	MessagesDLX            int               `json:"messages_dlx"` // dead letters retained for a retry
	MessageBytesDLX        int64             `json:"message_bytes_dlx"`
	MessageBytes           int64             `json:"message_bytes"`
	MessageBytesReady      int64             `json:"message_bytes_ready"`
	MessageBytesUnacked    int64             `json:"message_bytes_unacknowledged"`
	MessageBytesRAM        int64             `json:"message_bytes_ram"`
	MessageBytesPersistent int64             `json:"message_bytes_persistent"`
	MessageBytesDelayed    int64             `json:"message_bytes_delayed"`
	StoredBytes            int64             `json:"stored_bytes"` // in all states, with properties
	HeadMessageTimestamp   *int64            `json:"head_message_timestamp" part:"head"`
	OldestMessageAge       *int64            `json:"oldest_message_age,omitempty" part:"head"` // ms, of ready ones
	ExclusiveConsumerTag   *string           `json:"exclusive_consumer_tag" part:"settings"`
	SingleActiveTag        *string           `json:"single_active_consumer_tag" part:"settings"`
	StorageVersion         int               `json:"storage_version"`
	Internal               bool              `json:"internal"`       // never: RabbitMQ's plugins have such queues
	InternalOwner          bool              `json:"internal_owner"` // likewise
	Deduplicated           uint64            `json:"messages_deduplicated,omitempty"`
	DeduplicationKeys      int               `json:"deduplication_keys,omitempty"`
	Reductions             int64             `json:"reductions"`
	ReductionsDetails      Details           `json:"reductions_details"`
	GarbageCollection      GarbageCollection `json:"garbage_collection"`
	MessageStats           Stats             `json:"message_stats,omitempty" part:"rates"`
}

// QueueDetail is what the path of one queue gives.
type QueueDetail struct {
	Queue
	Owner           *Peer      `json:"owner_pid_details,omitempty"`
	ConsumerDetails []Consumer `json:"consumer_details"`
	Incoming        []any      `json:"incoming"`
	Deliveries      []any      `json:"deliveries"`
	Leader          string     `json:"leader,omitempty"` // of a quorum queue, as the next two
	Members         []string   `json:"members,omitempty"`
	Online          []string   `json:"online,omitempty"`
}

// QueueBasics is one queue without statistics.
type QueueBasics struct {
	Arguments      map[string]any `json:"arguments"`
	AutoDelete     bool           `json:"auto_delete"`
	Durable        bool           `json:"durable"`
	Exclusive      bool           `json:"exclusive"`
	Name           string         `json:"name"`
	Node           string         `json:"node"`
	State          string         `json:"state"`
	Type           string         `json:"type"`
	VHost          string         `json:"vhost"`
	Policy         *string        `json:"policy"`
	OperatorPolicy *string        `json:"operator_policy"`
	Definition     map[string]any `json:"effective_policy_definition"`
	Internal       bool           `json:"internal"`       // never
	InternalOwner  bool           `json:"internal_owner"` // never
	Messages       *int           `json:"messages,omitempty"`
	Ready          *int           `json:"messages_ready,omitempty"`
	Unacknowledged *int           `json:"messages_unacknowledged,omitempty"`
}

// Exchange is one exchange; the default one has an empty name.
type Exchange struct {
	Name         string         `json:"name"`
	VHost        string         `json:"vhost"`
	Type         string         `json:"type"`
	Durable      bool           `json:"durable"`
	AutoDelete   bool           `json:"auto_delete"`
	Internal     bool           `json:"internal"`
	Arguments    map[string]any `json:"arguments"`
	Policy       string         `json:"policy,omitempty"`
	User         string         `json:"user_who_performed_action"`
	MessageStats Stats          `json:"message_stats,omitempty"`

	// Only an x-delayed-message exchange has these.
	DelayedRouting      string `json:"delayed_routing,omitempty"`
	MessagesDelayed     *int   `json:"messages_delayed,omitempty"`
	MessageBytesDelayed *int64 `json:"message_bytes_delayed,omitempty"`
	NextDelayedAt       int64  `json:"next_delayed_at,omitempty"` // Unix ms, like the next
	LastDelayedAt       int64  `json:"last_delayed_at,omitempty"`
}

// Released is the number of retries whose wait a request has ended.
type Released struct {
	Released int `json:"released"`
}

// ExchangeDetail is what the path of one exchange gives.
type ExchangeDetail struct {
	Exchange
	Incoming []any `json:"incoming"`
	Outgoing []any `json:"outgoing"`
}

// Binding is one binding.
type Binding struct {
	Source          string         `json:"source"`
	VHost           string         `json:"vhost"`
	Destination     string         `json:"destination"`
	DestinationType string         `json:"destination_type"`
	RoutingKey      string         `json:"routing_key"`
	Arguments       map[string]any `json:"arguments"`
	PropertiesKey   string         `json:"properties_key"`
}

// Peer names a connection.
type Peer struct {
	Name     string `json:"name"`
	PeerHost string `json:"peer_host"`
	PeerPort int    `json:"peer_port"`
}

// Connection is one connection.
type Connection struct {
	Name              string            `json:"name"`
	Node              string            `json:"node"`
	State             string            `json:"state"`
	BlockedBy         string            `json:"blocked_by,omitempty"` // the reason, if it waits at a vhost's limit
	Type              string            `json:"type"`
	Protocol          string            `json:"protocol"`
	User              string            `json:"user"`
	PerformedBy       string            `json:"user_who_performed_action"`
	VHost             string            `json:"vhost"`
	ConnectedAt       int64             `json:"connected_at"` // Unix ms
	Host              string            `json:"host" part:"addresses"`
	Port              int               `json:"port" part:"addresses"`
	PeerHost          string            `json:"peer_host" part:"addresses"`
	PeerPort          int               `json:"peer_port" part:"addresses"`
	Channels          int               `json:"channels"`
	ChannelMax        uint16            `json:"channel_max"`
	Compression       string            `json:"compression,omitempty"`
	FrameMax          uint32            `json:"frame_max"`
	Timeout           uint16            `json:"timeout"` // heartbeat, s
	SSL               bool              `json:"ssl" part:"addresses"`
	SSLProtocol       *string           `json:"ssl_protocol" part:"addresses"`
	SSLCipher         *string           `json:"ssl_cipher" part:"addresses"`
	SSLKeyExchange    *string           `json:"ssl_key_exchange" part:"addresses"`
	SSLHash           *string           `json:"ssl_hash" part:"addresses"`
	PeerCertSubject   *string           `json:"peer_cert_subject" part:"addresses"`
	PeerCertIssuer    *string           `json:"peer_cert_issuer" part:"addresses"`
	PeerCertValidity  *string           `json:"peer_cert_validity" part:"addresses"`
	PeerCertSerial    *string           `json:"peer_cert_serial_number" part:"addresses"`
	AuthMechanism     string            `json:"auth_mechanism"`
	ClientProperties  map[string]any    `json:"client_properties" part:"properties"`
	UserProvidedName  string            `json:"user_provided_name,omitempty"`
	ContainerID       string            `json:"container_id,omitempty"` // AMQP 1.0 only
	RecvOct           uint64            `json:"recv_oct"`
	RecvOctDetails    Details           `json:"recv_oct_details" part:"rates"`
	RecvCnt           uint64            `json:"recv_cnt"`
	SendOct           uint64            `json:"send_oct"`
	SendOctDetails    Details           `json:"send_oct_details" part:"rates"`
	SendCnt           uint64            `json:"send_cnt"`
	SendPend          int               `json:"send_pend"`
	Reductions        int64             `json:"reductions"`
	ReductionsDetails Details           `json:"reductions_details"`
	GarbageCollection GarbageCollection `json:"garbage_collection"`
}

// UserConnection is the short form of a user's connection.
type UserConnection struct {
	Name  string `json:"name"`
	VHost string `json:"vhost"`
	User  string `json:"user"`
	Node  string `json:"node"`
}

// Channel is one channel.
type Channel struct {
	Name                string            `json:"name" part:"addresses"`
	Number              uint16            `json:"number"`
	VHost               string            `json:"vhost"`
	User                string            `json:"user"`
	PerformedBy         string            `json:"user_who_performed_action"`
	Node                string            `json:"node"`
	State               string            `json:"state"`
	ConsumerCount       int               `json:"consumer_count"`
	Confirm             bool              `json:"confirm"`
	Transactional       bool              `json:"transactional"`
	PrefetchCount       uint32            `json:"prefetch_count"`
	GlobalPrefetchCount int64             `json:"global_prefetch_count"`
	Unacknowledged      int               `json:"messages_unacknowledged"`
	Unconfirmed         uint64            `json:"messages_unconfirmed"`
	Uncommitted         int               `json:"messages_uncommitted"`
	AcksUncommitted     int               `json:"acks_uncommitted"`
	PendingRaftCommands int               `json:"pending_raft_commands"`
	Reductions          int64             `json:"reductions"`
	ReductionsDetails   Details           `json:"reductions_details"`
	GarbageCollection   GarbageCollection `json:"garbage_collection"`
	ConnectionDetails   Peer              `json:"connection_details" part:"addresses"`
	MessageStats        Stats             `json:"message_stats,omitempty" part:"rates"`
}

// ChannelDetail is what the path of one channel gives.
type ChannelDetail struct {
	Channel
	ConsumerDetails []Consumer `json:"consumer_details"`
	Publishes       []any      `json:"publishes"`
	Deliveries      []any      `json:"deliveries"`
}

// Consumer is one consumer.
type Consumer struct {
	ConsumerTag     string         `json:"consumer_tag"`
	Queue           QueueName      `json:"queue"`
	AckRequired     bool           `json:"ack_required"`
	Exclusive       bool           `json:"exclusive"`
	PrefetchCount   uint32         `json:"prefetch_count"`
	Active          bool           `json:"active"`
	ActivityStatus  string         `json:"activity_status"`
	Arguments       map[string]any `json:"arguments"`
	ConsumerTimeout int64          `json:"consumer_timeout"` // ms; 0: none
	ChannelDetails  ChannelName    `json:"channel_details"`
	Offset          *uint64        `json:"offset,omitempty"` // of the last delivery from a stream
	OffsetLag       *uint64        `json:"offset_lag,omitempty"`

	// Only a consumer of a stream has the next fields.
	ConsumerName string  `json:"consumer_name,omitempty"`
	Consumed     *uint64 `json:"consumed,omitempty"`
	Credits      *int64  `json:"credits,omitempty"`
	CreditUnit   string  `json:"credit_unit,omitempty"` // chunk or message
}

// QueueName names a queue.
type QueueName struct {
	Name  string `json:"name"`
	VHost string `json:"vhost"`
}

// ChannelName names a channel.
type ChannelName struct {
	Name           string `json:"name"`
	Number         uint16 `json:"number"`
	Node           string `json:"node"`
	User           string `json:"user"`
	ConnectionName string `json:"connection_name"`
	PeerHost       string `json:"peer_host"`
	PeerPort       int    `json:"peer_port"`
}

// VHost is one vhost.
type VHost struct {
	Name             string            `json:"name"`
	Description      string            `json:"description"`
	Tags             []string          `json:"tags"`
	DefaultQueueType string            `json:"default_queue_type"`
	Metadata         VHostMetadata     `json:"metadata"`
	Tracing          bool              `json:"tracing"`
	ClusterState     map[string]string `json:"cluster_state"`
	Protected        bool              `json:"protected_from_deletion"`
	Lengths
	MessagesStored int     `json:"messages_stored,omitempty"` // in streams; included in Ready
	StoredBytes    int64   `json:"stored_bytes"`
	QueueCount     int     `json:"queue_count"`
	ExchangeCount  int     `json:"exchange_count"` // without the predeclared ones
	BindingCount   int     `json:"binding_count"`
	RecvOct        uint64  `json:"recv_oct"`
	RecvOctDetails Details `json:"recv_oct_details"`
	SendOct        uint64  `json:"send_oct"`
	SendOctDetails Details `json:"send_oct_details"`
	MessageStats   Stats   `json:"message_stats,omitempty"`
}

// VHostMetadata repeats what was set.
type VHostMetadata struct {
	Description      string   `json:"description"`
	Tags             []string `json:"tags"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"`
	Protected        bool     `json:"protected_from_deletion,omitempty"`
}

// User is one user.
type User struct {
	Name             string         `json:"name"`
	PasswordHash     string         `json:"password_hash"`
	HashingAlgorithm string         `json:"hashing_algorithm"`
	Tags             Tags           `json:"tags"`
	Limits           map[string]int `json:"limits"`
	SCRAM            *SCRAM         `json:"firemq_scram,omitempty"` // only in exported definitions
}

// SCRAM has a user's SCRAM credentials. They apply only with the password hash that HashID identifies.
type SCRAM struct {
	HashID      string            `json:"hash_id"`
	Only        bool              `json:"scram_only,omitempty"` // the hash matches no password
	Credentials []SCRAMCredential `json:"credentials"`
}

// SCRAMCredential has the values that RFC 5802 lets a server store. The salt and the keys are in base64.
type SCRAMCredential struct {
	Mechanism  string `json:"mechanism"`
	Iterations int    `json:"iterations"`
	Salt       string `json:"salt"`
	StoredKey  string `json:"stored_key"`
	ServerKey  string `json:"server_key"`
}

// Tags are a user's or a vhost's tags: a list, or a comma-separated string when read.
type Tags []string

func (t *Tags) UnmarshalJSON(p []byte) error {
	if len(p) == 0 || p[0] != '"' {
		return json.Unmarshal(p, (*[]string)(t))
	}
	var s string
	if err := json.Unmarshal(p, &s); err != nil {
		return err
	}
	*t = SplitTags(s)
	return nil
}

// SplitTags reads a comma-separated list.
func SplitTags(s string) Tags {
	t := Tags{}
	for tag := range strings.SplitSeq(s, ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			t = append(t, tag)
		}
	}
	return t
}

// Permission is what a user may do in a vhost.
type Permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// TopicPermission limits routing keys on a topic exchange.
type TopicPermission struct {
	User     string `json:"user"`
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Policy is one policy or operator policy.
type Policy struct {
	VHost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Definition map[string]any `json:"definition"`
	Priority   int64          `json:"priority"`
	// Semantics is "rabbitmq" for a policy that keeps the meaning it has in RabbitMQ.
	Semantics string `json:"firemq_semantics,omitempty"`
}

// Parameter is a parameter of a vhost, GlobalParameter one of all.
type Parameter struct {
	VHost     string          `json:"vhost"`
	Component string          `json:"component"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
	// Semantics is "rabbitmq" for a policy that keeps the meaning it has in RabbitMQ.
	Semantics string `json:"firemq_semantics,omitempty"`
	// Owner is the user whose permissions restrict a shovel.
	Owner string `json:"firemq_owner,omitempty"`
}

// GlobalParameter is a parameter of the broker.
type GlobalParameter struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

// Message is one message that was got.
type Message struct {
	PayloadBytes    int            `json:"payload_bytes"`
	Redelivered     bool           `json:"redelivered"`
	Exchange        string         `json:"exchange"`
	RoutingKey      string         `json:"routing_key"`
	MessageCount    int            `json:"message_count"`
	Properties      map[string]any `json:"properties"`
	Payload         string         `json:"payload"`
	PayloadEncoding string         `json:"payload_encoding"` // string or base64
}

// Page is one page of a list.
type Page[T any] struct {
	TotalCount    int `json:"total_count"`
	ItemCount     int `json:"item_count"`
	FilteredCount int `json:"filtered_count"`
	Page          int `json:"page"`
	PageSize      int `json:"page_size"`
	PageCount     int `json:"page_count"`
	Items         []T `json:"items"`
}

// ExchangeType, and AuthMechanism, is something that can be chosen by name.
type ExchangeType struct {
	Name        string `json:"name"`
	Description string `json:"description"`
	Enabled     bool   `json:"enabled"`
}

// Listener is one open port.
type Listener struct {
	Node       string         `json:"node"`
	Protocol   string         `json:"protocol"`
	IPAddress  string         `json:"ip_address"`
	Port       int            `json:"port"`
	SocketOpts map[string]any `json:"socket_opts"`
	TLS        bool           `json:"tls"`
}

// Context is what the HTTP listener serves.
type Context struct {
	SSLOpts     []any  `json:"ssl_opts"`
	Node        string `json:"node"`
	Description string `json:"description"`
	Path        string `json:"path"`
	CowboyOpts  string `json:"cowboy_opts"`
	Port        string `json:"port"`
}

// ObjectTotals count the objects a user may see.
type ObjectTotals struct {
	Channels    int `json:"channels"`
	Connections int `json:"connections"`
	Consumers   int `json:"consumers"`
	Exchanges   int `json:"exchanges"`
	Queues      int `json:"queues"`
}

// Overview is the state of the whole.
type Overview struct {
	ManagementVersion      string           `json:"management_version"`
	RatesMode              string           `json:"rates_mode"`
	SampleRetention        map[string][]int `json:"sample_retention_policies"`
	ExchangeTypes          []ExchangeType   `json:"exchange_types"`
	ProductVersion         string           `json:"product_version"`
	ProductName            string           `json:"product_name"`
	RabbitMQVersion        string           `json:"rabbitmq_version"`
	ClusterName            string           `json:"cluster_name"`
	ClusterTags            map[string]any   `json:"cluster_tags"`
	NodeTags               map[string]any   `json:"node_tags"`
	ErlangVersion          string           `json:"erlang_version"`
	ErlangFullVersion      string           `json:"erlang_full_version"`
	CryptoLibVersion       string           `json:"crypto_lib_version"`
	ReleaseSupport         string           `json:"release_series_support_status"`
	DefaultQueueType       string           `json:"default_queue_type"`
	DisableStats           bool             `json:"disable_stats"`
	EnableQueueTotals      bool             `json:"enable_queue_totals"`
	OpPolicyUpdating       bool             `json:"is_op_policy_updating_enabled"`
	MessageStats           Stats            `json:"message_stats"`
	ChurnRates             Stats            `json:"churn_rates"`
	QueueTotals            Lengths          `json:"queue_totals"`
	MessagesDLX            int              `json:"messages_dlx,omitempty"`    // retained dead letters
	Streams                int              `json:"streams,omitempty"`         // included in ObjectTotals.Queues
	MessagesStored         int              `json:"messages_stored,omitempty"` // in streams; included in QueueTotals.Ready
	MessagesStoredDetails  *Details         `json:"messages_stored_details,omitempty"`
	ObjectTotals           ObjectTotals     `json:"object_totals"`
	StatisticsDBEventQueue int              `json:"statistics_db_event_queue"`
	Node                   string           `json:"node"`
	Listeners              []Listener       `json:"listeners,omitempty"`
	Contexts               []Context        `json:"contexts,omitempty"`
}

// Error is the body of a refusal.
type Error struct {
	Error  string `json:"error"`
	Reason any    `json:"reason"`
}

// Decode reads exactly one JSON value, and keeps its numbers as json.Number.
func Decode(p []byte, v any) error { return jsonobject.Decode(p, v) }

// Document reads a file that is a JSON object or empty. Its error gives the line, the column and the cause.
func Document(p []byte) (map[string]any, error) { return jsonobject.Document(p) }

// WarningHeader is the name of headers that say what an import has skipped, or that hold Preview.Warnings.
// Each is a Go string literal.
const WarningHeader = "FireMQ-Warning"

// NoteHeader is like WarningHeader, for remarks about objects that were imported.
const NoteHeader = "FireMQ-Note"

// Warnings are what those headers say.
func Warnings(headers []string) []string {
	var all []string
	for _, h := range headers {
		if s, err := strconv.Unquote(h); err == nil {
			all = append(all, s)
		}
	}
	return all
}

// Definitions are the whole broker but for its messages.
type Definitions struct {
	RabbitVersion    string            `json:"rabbit_version"`
	RabbitMQVersion  string            `json:"rabbitmq_version"`
	ProductName      string            `json:"product_name"`
	ProductVersion   string            `json:"product_version"`
	Format           string            `json:"rabbitmq_definition_format"`
	OriginalCluster  string            `json:"original_cluster_name"`
	Explanation      string            `json:"explanation"`
	Users            []User            `json:"users"`
	VHosts           []VHostDefinition `json:"vhosts"`
	Permissions      []Permission      `json:"permissions"`
	TopicPermissions []TopicPermission `json:"topic_permissions"`
	GlobalParameters []GlobalParameter `json:"global_parameters"`
	VHostParts
}

// VHostDefinitions are one vhost.
type VHostDefinitions struct {
	RabbitVersion   string         `json:"rabbit_version"`
	RabbitMQVersion string         `json:"rabbitmq_version"`
	ProductName     string         `json:"product_name"`
	ProductVersion  string         `json:"product_version"`
	Format          string         `json:"rabbitmq_definition_format"`
	OriginalVHost   string         `json:"original_vhost_name"`
	Explanation     string         `json:"explanation"`
	Description     string         `json:"description"`
	Metadata        VHostMetadata  `json:"metadata"`
	Limits          map[string]int `json:"limits"`
	VHostParts
}

// VHostParts are what is in vhosts.
type VHostParts struct {
	Parameters []Parameter          `json:"parameters"`
	Policies   []Policy             `json:"policies"`
	Queues     []QueueDefinition    `json:"queues"`
	Exchanges  []ExchangeDefinition `json:"exchanges"`
	Bindings   []BindingDefinition  `json:"bindings"`

	KafkaTopics []KafkaTopicDefinition `json:"kafka_topics,omitempty"` // RabbitMQ ignores them
	KafkaACLs   []KafkaACL             `json:"kafka_acls,omitempty"`
}

// KafkaTopicDefinition is a Kafka topic with its partitions in order.
type KafkaTopicDefinition struct {
	Name        string                     `json:"name"`
	VHost       string                     `json:"vhost,omitempty"`
	ID          uint64                     `json:"id,omitempty"` // only in a data directory
	SuperStream bool                       `json:"super_stream"` // partition bindings add to the topic
	Partitions  []KafkaPartitionDefinition `json:"partitions"`
}

// KafkaPartitionDefinition names the stream of a partition, which may have been deleted.
type KafkaPartitionDefinition struct {
	Stream string `json:"stream"`
	Order  int64  `json:"order"` // x-stream-partition-order
}

// VHostDefinition is a vhost without what is in it.
type VHostDefinition struct {
	Name        string         `json:"name"`
	Description string         `json:"description"`
	Tags        []string       `json:"tags"`
	Tracing     bool           `json:"tracing"`
	Limits      map[string]int `json:"limits"`
	Metadata    VHostMetadata  `json:"metadata"`
}

// QueueDefinition is a queue without its state; VHost is left out in the definitions of one vhost.
type QueueDefinition struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost,omitempty"`
	Type       string         `json:"type"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Arguments  map[string]any `json:"arguments"`
}

// ExchangeDefinition is an exchange without its state.
type ExchangeDefinition struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost,omitempty"`
	Type       string         `json:"type"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Internal   bool           `json:"internal"`
	Arguments  map[string]any `json:"arguments"`
}

// BindingDefinition is a binding.
type BindingDefinition struct {
	Source          string         `json:"source"`
	VHost           string         `json:"vhost,omitempty"`
	Destination     string         `json:"destination"`
	DestinationType string         `json:"destination_type"`
	RoutingKey      string         `json:"routing_key"`
	Arguments       map[string]any `json:"arguments"`
}

// ImportReport describes the result of importing definitions, or of a dry run.
type ImportReport struct {
	Objects  map[string]int `json:"objects"`  // supported objects per section, including existing ones
	Warnings []string       `json:"warnings"` // unsupported objects, each with its consequence
	Notes    []string       `json:"notes"`    // remarks about supported objects
}
