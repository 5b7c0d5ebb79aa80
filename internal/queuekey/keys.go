package queuekey

import (
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/dedup"
)

const (
	singleNode = "queues are not placed or replicated individually"
	autoPaging = "the broker decides which messages stay in memory"
)

// All has every key. The rows with Check: Always are in the order in which RabbitMQ checks and compares
// arguments. An argument without a row is stored with its queue, and has no effect.
var All = []*Key{
	{
		Name: "expires", Value: between(1, MaxTTL), PolicyValue: &positive,
		Help:     "Deletes the queue after it has been unused for this time, in ms.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "queue expiry", Merge: LowerWins, Operator: Cap,
		STOMP: true, Loss: true, UI: UI{Label: "Queue expiry", Badge: "Exp"},
	},
	{
		Name: "message-ttl", Value: between(0, MaxTTL), PolicyValue: &Natural,
		Help:     "Messages expire after this time, in ms.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "message TTL", Merge: LowerWins, Operator: Cap,
		STOMP: true, Loss: true, UI: UI{Label: "Message TTL (ms)", Badge: "TTL", Form: "queue"},
	},
	{
		Name: "dead-letter-exchange", Value: text,
		Help:     "The exchange that receives rejected, expired and dropped messages.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "dead letter exchange name", Merge: ArgumentWins,
		STOMP: true, Loss: true, UI: UI{Label: "Dead letter exchange", Badge: "DLX", Form: "queue"},
	},
	{
		Name: "dead-letter-routing-key", Value: text,
		Help:     "Replaces the routing key of dead letters.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "dead letter routing key", Merge: ArgumentWins,
		STOMP: true, Loss: true, UI: UI{Label: "Dead letter routing key", Form: "queue"},
	},
	{
		Name: "dead-letter-strategy", Value: oneOf("at-most-once", "at-least-once"),
		Help:     "With at-least-once, the queue keeps a dead letter until its targets accept it.",
		Argument: Quorum, Check: Always, Refusal: "invalid_dlx_strategy",
		Policy: Quorum | Exchange, Noun: "dead letter strategy", Merge: ArgumentWins,
	},
	{
		Name: "max-length", Value: Natural,
		Help:     "Limits the number of ready messages.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "maximum length", Merge: LowerWins, Operator: Cap,
		STOMP: true, Loss: true, UI: UI{Label: "Max length", Badge: "Lim", Form: "queue"},
	},
	{
		Name: "max-length-bytes", Value: Natural,
		Help:     "Limits the total body size of ready messages, or the size of a stream.",
		Argument: queues | Stream, Check: Always,
		Policy: everything, Noun: "maximum length in bytes", Merge: LowerWins, Operator: Cap,
		STOMP: true, Loss: true, Kafka: "retention.bytes", UI: UI{Label: "Max length in bytes", Badge: "Lim B"},
	},
	{
		Name: "max-in-memory-length", Value: Natural,
		Ignored:  autoPaging,
		Argument: Quorum, Check: Always,
		Policy: Quorum | Exchange, Noun: "maximum memory in bytes", Operator: Cap,
	},
	{
		Name: "max-in-memory-bytes", Value: Natural,
		Ignored:  autoPaging,
		Argument: Quorum, Check: Always,
		Policy: Quorum | Exchange, Noun: "maximum memory in bytes", Operator: Cap,
	},
	{
		Name: "max-priority", Value: between(0, 255),
		Help:     "The highest priority of a classic queue.",
		Argument: Classic, Check: Always, Refusal: "{max_value_exceeded,%v}",
		STOMP: true, UI: UI{Label: "Max priority", Badge: "Pri", Form: "queue"},
	},
	{
		Name: "overflow", Value: oneOf("drop-head", "reject-publish", "reject-publish-dlx"),
		Help:     "Selects whether a full queue drops its oldest message or rejects the new one.",
		Argument: queues, Check: Always, Refusal: "invalid_overflow",
		Policy: queues | Exchange, Noun: "overflow value", Merge: ArgumentWins, Operator: Cap,
		STOMP: true, Loss: true,
	},
	{
		Name: "queue-mode", Value: oneOf("default", "lazy"),
		Ignored:  autoPaging,
		Argument: Classic, Check: Always, Refusal: `"unsupported queue mode '%v'"`,
		Policy: Classic | Exchange, Noun: "queue-mode value",
	},
	{
		Name: "queue-version", Value: between(1, 2),
		Ignored:  "there is one storage format",
		Argument: Classic, Check: Always, Refusal: `"unsupported queue version '%v'"`,
		Policy: Classic | Exchange, Noun: "queue-version value", Operator: Override, Import: AnyType,
	},
	{
		Name: "single-active-consumer", Value: Switch,
		Help:     "One consumer receives all messages, and the others stand by.",
		Argument: queues, Check: Always,
		STOMP: true, UI: UI{Label: "Single active consumer", Badge: "SAC"},
	},
	{
		Name: "expire-anywhere", Value: Switch,
		Help:     "Removes expired messages before they reach the head of the queue.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "expire-anywhere value", Merge: ArgumentWins,
	},
	{
		Name: "consumer-timeout", Value: Natural,
		Help:     "The time that a delivery may stay unacknowledged, in ms. 0 is unlimited.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "consumer timeout", Merge: LowerWins,
	},
	{
		Name: "queue-type", Value: oneOf("classic", "quorum", "stream"),
		Help:     "The type of the queue.",
		Argument: queues | Stream, Check: Always, Refusal: `"unsupported queue type '%v'"`,
		STOMP: true,
	},
	{
		Name: "quorum-initial-group-size", Value: positive,
		Ignored:  singleNode,
		Argument: Quorum, Check: Always,
	},
	{
		Name: "delivery-limit", Value: Signed,
		Help:     "The maximum number of requeues of a message. Negative is unlimited.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "delivery limit", Merge: LowerWins, Operator: Cap, Import: NotClassic,
		STOMP: true, Loss: true,
	},
	{
		Name: "message-deduplication", Value: Switch.orText(), Feature: Deduplication,
		Help:     "Enables deduplication of messages.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "message deduplication value", Merge: ArgumentWins,
		Loss: true,
	},
	{
		Name: "cache-size", Value: between(1, dedup.MaxSize).orText(), Feature: Deduplication,
		Help:     "The number of keys that deduplication remembers.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "cache size", Merge: LowerWins,
	},
	{
		Name: "cache-ttl", Value: between(1, MaxTTL).orText(), Feature: Deduplication,
		Help:     "The time for which deduplication remembers a key, in ms.",
		Argument: queues, Check: Always,
		Policy: queues | Exchange, Noun: "cache TTL", Merge: LowerWins,
	},
	{
		Name: "deduplication-by", Value: Value{Kind: NonEmptyText}, Feature: Deduplication,
		Help:     "The header or property that identifies a duplicate.",
		Argument: queues, Check: Always, Refusal: "empty_key",
		Policy: queues | Exchange, Noun: "deduplication key", Merge: ArgumentWins,
	},
	{
		Name: "queue-master-locator", Value: Value{Kind: Any}, PolicyValue: &text,
		Ignored:  singleNode,
		Argument: Classic, Check: Always,
		Policy: Classic | Exchange, Noun: "queue master locator",
	},
	{
		Name: "queue-leader-locator", Value: oneOf("client-local", "balanced", "random", "least-leaders"),
		Ignored:  singleNode,
		Argument: queues | Stream, Check: Always, Refusal: "invalid_queue_locator_arg",
		Policy: everything, Noun: "queue leader locator value",
	},
	{
		Name: "max-age", Value: Value{Kind: Age}, PolicyValue: &text,
		Help:     "Removes segments that are older than this age, such as 7D.",
		Argument: Stream, Check: Always, Refusal: "invalid_max_age",
		Policy: Stream | Exchange, Noun: "max age", Merge: LowerWins,
		STOMP: true, UI: UI{Label: "Max age", Badge: "Age"},
	},
	{
		Name: "stream-max-segment-size-bytes", Value: between(0, 3_000_000_000), PolicyValue: &Natural,
		Help:     "The size at which a stream starts a new segment.",
		Argument: Stream, Check: Always, Refusal: `"exceeds the maximum of 3000000000"`,
		Policy: Stream | Exchange, Noun: "segment size", Merge: LowerWins,
		STOMP: true, Kafka: "segment.bytes",
	},
	{
		Name: "stream-filter-size-bytes", Value: between(16, 255), PolicyValue: &Natural,
		Ignored:  "streams store exact filter values",
		Argument: Stream, Check: Always, Refusal: `"must be between 16 and 255"`,
		Policy: Stream | Exchange, Noun: "filter size", Import: AnyType,
		STOMP: true,
	},
	{
		Name: "kafka-max-message-bytes", Value: Natural,
		Help:     "Limits the size of a Kafka producer's batch.",
		Argument: Stream, Check: Always, Kafka: "max.message.bytes",
	},
	{
		Name: "initial-cluster-size", Value: positive,
		Ignored:  singleNode,
		Argument: Stream, Check: Always,
		Policy: Stream | Exchange, Noun: "cluster size",
	},

	// The batches of Kafka producers
	{
		Name: "kafka-max-decompressed-bytes", Value: positive,
		Help:     "Limits the size of a record in a compressed Kafka batch.",
		Argument: Stream, Kafka: "max.decompressed.message.bytes",
	},
	{
		Name: "kafka-timestamp-type", Value: oneOf("CreateTime", "LogAppendTime"),
		Help:     "With LogAppendTime, the broker replaces the timestamps of Kafka records.",
		Argument: Stream, Kafka: "message.timestamp.type", Refusal: `"must be CreateTime or LogAppendTime"`,
	},
	{
		Name: "kafka-timestamp-before-max-ms", Value: Natural,
		Help:     "Limits how far a Kafka record's timestamp may be in the past.",
		Argument: Stream, Kafka: "message.timestamp.before.max.ms",
	},
	{
		Name: "kafka-timestamp-after-max-ms", Value: Natural,
		Help:     "Limits how far a Kafka record's timestamp may be in the future.",
		Argument: Stream, Kafka: "message.timestamp.after.max.ms",
	},
	{
		// A codec's index is its number in a batch, plus one.
		Name: "kafka-compression-type", Value: oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
		Help:     "The codec with which the stream stores Kafka batches.",
		Argument: Stream, Kafka: "compression.type", Refusal: `"must be one of producer, uncompressed, gzip, snappy, lz4, zstd"`,
	},

	// Retention, compaction and tiered storage of streams
	{
		Name: "retention-ms", Value: Natural, Feature: Retention,
		Help:     "Removes messages that are older than this time.",
		Argument: Stream, Kafka: "retention.ms",
		Policy: Stream, Noun: "retention time", Merge: ArgumentWins, Format: dataformat.RabbitMQ43, Import: Unchecked,
		UI: UI{Label: "Retention in ms", Badge: "Ret"},
	},
	{
		Name: "segment-ms", Value: positive, Feature: Retention,
		Help:     "The age at which a stream closes a segment.",
		Argument: Stream, Kafka: "segment.ms",
		Policy: Stream, Noun: "segment time", Merge: ArgumentWins, Format: dataformat.RabbitMQ43, Import: Unchecked,
	},
	{
		Name: "cleanup-policy", Value: Value{Kind: CleanupPolicy}, Feature: Compaction,
		Help:     "Selects retention by age and size (delete), compaction by key (compact), or both.",
		Argument: Stream, Kafka: "cleanup.policy", Refusal: `"must be 'delete', 'compact' or 'compact,delete'"`,
		Policy: Stream, Noun: "cleanup policy", Merge: ArgumentWins, Format: dataformat.Cleanup,
	},
	{
		Name: "delete-retention-ms", Value: Natural, Feature: Compaction,
		Help:     "The time for which compaction keeps a tombstone.",
		Argument: Stream, Kafka: "delete.retention.ms",
		Policy: Stream, Noun: "tombstone retention", Merge: ArgumentWins, Format: dataformat.Cleanup,
	},
	{
		Name: "min-compaction-lag-ms", Value: Natural, Feature: Compaction,
		Help:     "Compaction keeps all messages that are younger than this time.",
		Argument: Stream, Kafka: "min.compaction.lag.ms",
		Policy: Stream, Noun: "minimum compaction lag", Merge: ArgumentWins, Format: dataformat.Cleanup,
	},
	{
		Name: "max-compaction-lag-ms", Value: positive, Feature: Compaction,
		Help:     "Compaction starts when an uncompacted message reaches this age.",
		Argument: Stream, Kafka: "max.compaction.lag.ms",
		Policy: Stream, Noun: "maximum compaction lag", Merge: ArgumentWins, Format: dataformat.Cleanup,
	},
	{
		Name: "min-cleanable-dirty-ratio", Value: Value{Kind: Ratio}, Feature: Compaction,
		Help:     "Compaction starts when this share of the stream is uncompacted.",
		Argument: Stream, Kafka: "min.cleanable.dirty.ratio", Refusal: `"must be a number from 0 to 1"`,
		Policy: Stream, Noun: "dirty ratio", Merge: ArgumentWins, Format: dataformat.Cleanup,
	},
	{
		Name: "local-retention-bytes", Value: Natural.orText(), Feature: Offloading,
		Help:     "Segments move from the disk to the bucket beyond this size.",
		Argument: Stream,
		Policy:   Stream, Noun: "local retention size", Merge: LowerWins, Operator: Cap, Format: dataformat.Offloading, Import: Unchecked,
		STOMP: true, UI: UI{Label: "Local retention (bytes)", Badge: "Local B", Form: "stream"},
	},
	{
		Name: "local-retention-ms", Value: Natural.orText(), Feature: Offloading,
		Help:     "Segments move from the disk to the bucket after this time.",
		Argument: Stream,
		Policy:   Stream, Noun: "local retention time", Merge: LowerWins, Operator: Cap, Format: dataformat.Offloading, Import: Unchecked,
		STOMP: true, UI: UI{Label: "Local retention (ms)", Badge: "Local", Form: "stream"},
	},

	{
		Name: "trash", Value: Switch,
		Help:   "With false, removed messages and the deleted queue bypass the trash.",
		Policy: queues | Stream, Noun: "trash value", Operator: Override, Format: dataformat.Trash, Import: Unchecked,
	},
	{
		Name: "keep-acknowledged", Value: Natural,
		Help:   "The trash keeps acknowledged messages for this time, in ms.",
		Policy: queues, Noun: "time to keep acknowledged messages", Operator: Cap, Format: dataformat.Trash, Import: Unchecked,
	},

	{
		Name: "deliver-early", Value: Switch,
		Help:   "Selects whether consumers get a message before its fsync. The confirm still follows the fsync.",
		Policy: queues, Noun: "deliver-early value: use true or false", Format: dataformat.EarlyDelivery, Import: Unchecked,
	},

	// Work queues
	{
		Name: "delivery-rate", Value: Value{Kind: Rate}, Feature: WorkQueue,
		Help:     "Limits the deliveries per second, over all consumers.",
		Argument: queues, Refusal: `"must be a number of deliveries per second, from 0.00001 to 1000000000"`,
		Policy: queues, Noun: "delivery rate: use a number from 0.00001 to 1000000000", Merge: LowerWins, Operator: Cap,
		Format: dataformat.WorkQueues, Import: Unchecked,
		UI: UI{Label: "Delivery rate (per second)", Badge: "Rate"},
	},
	{
		Name: "delivery-burst", Value: positive, Feature: WorkQueue,
		Help:     "The deliveries that an idle queue with a delivery rate can make at once.",
		Argument: queues, Refusal: `"must be a whole number from 1"`,
		Policy: queues, Noun: "delivery burst: use a whole number from 1", Merge: LowerWins, Operator: Cap,
		Format: dataformat.WorkQueues, Import: Unchecked,
	},
	{
		Name: "max-unacked", Value: positive, Feature: WorkQueue,
		Help:     "Limits the unacknowledged messages, over all consumers.",
		Argument: queues, Refusal: `"must be a whole number from 1; omit it for no limit"`,
		Policy: queues, Noun: "maximum of unacknowledged messages: use a whole number from 1", Merge: LowerWins, Operator: Cap,
		Format: dataformat.WorkQueues, Import: Unchecked,
		UI: UI{Label: "Max unacked", Badge: "Max unacked"},
	},
	{
		Name: "group-by", Value: Value{Kind: GroupSource}, Feature: WorkQueue,
		Help:     "Divides the messages into groups by header:NAME, routing-key or group-id. Groups are served in turn.",
		Argument: queues, Refusal: `"must be header:NAME, routing-key or group-id"`,
		UI: UI{Label: "Group by", Badge: "Groups"},
	},
	{
		Name: "group-concurrency", Value: positive, Feature: WorkQueue,
		Help:     "The messages of one group that can be in progress. The default of 1 keeps their order.",
		Argument: queues, Refusal: `"must be a whole number from 1"`,
		Policy: queues, Noun: "group concurrency: use a whole number from 1", Merge: LowerWins, Operator: Cap,
		Format: dataformat.WorkQueues, Import: Unchecked,
	},
	{
		Name: RequireGroupKey, Value: Switch, Feature: WorkQueue,
		Help:   "Selects whether a queue with groups refuses a message without a key.",
		Policy: queues, Noun: "require-group-key value: use true or false",
		Format: dataformat.RequiredGroupKey, Import: Unchecked,
	},

	// The keys of RabbitMQ 4.3, which lacks the backoff and the jitter
	{
		Name: "delayed-retry-type", Value: oneOf("all", "failed", "returned", "disabled"), Feature: Retry,
		Help:     "Selects the requeued messages that wait before their retry.",
		Argument: queues, Check: Never,
		Policy: everything, Noun: "delayed retry type", Merge: PolicyWins, Operator: Cap,
		Format: dataformat.RabbitMQ43, Import: NotClassic,
		UI: UI{Label: "Delayed retry", Badge: "Retry"},
	},
	{
		Name: "delayed-retry-min", Value: positive, Feature: Retry,
		Help:     "The delay before the first retry, in ms.",
		Argument: queues, Check: Never,
		Policy: everything, Noun: "delayed retry minimum delay", Merge: LowerWins, Operator: Floor,
		Format: dataformat.RabbitMQ43, Import: NotClassic,
	},
	{
		Name: "delayed-retry-max", Value: positive, Feature: Retry,
		Help:     "The longest delay before a retry, in ms.",
		Argument: queues, Check: Never,
		Policy: everything, Noun: "delayed retry maximum delay", Merge: LowerWins, Operator: Cap,
		Format: dataformat.RabbitMQ43, Import: NotClassic,
	},
	{
		Name: "delayed-retry-backoff", Value: oneOf("linear", "exponential"), Feature: Retry,
		Help:     "Selects how the delay grows with each retry.",
		Argument: queues, Check: Never,
		Policy: everything, Noun: "delayed retry backoff", Merge: PolicyWins, Operator: Cap,
		Format: dataformat.RabbitMQ43, Import: NotClassic,
	},
	{
		Name: "delayed-retry-jitter", Value: between(0, 100), Feature: Retry,
		Help:     "Shortens each delay randomly by up to this percentage.",
		Argument: queues, Check: Never,
		Policy: everything, Noun: "delayed retry jitter", Merge: PolicyWins, Operator: Cap,
		Format: dataformat.RabbitMQ43, Import: NotClassic,
	},
	{
		Name: "consumer-disconnected-timeout", Value: Natural,
		Ignored:  "the consumers of a node that loses its leader are disconnected at once",
		Argument: Quorum, Check: Never,
		Policy: everything, Noun: "consumer disconnected timeout", Format: dataformat.RabbitMQ43,
	},

	// Policy keys without a queue argument
	{
		Name: "target-group-size", Value: positive,
		Ignored: singleNode,
		Policy:  Quorum | Exchange, Noun: "target group size", Operator: Cap,
	},
	{
		Name: "x-message-deduplication", Value: Switch,
		Help:   "Enables deduplication in classic queues, as RabbitMQ's plugin does.",
		Policy: everything, Noun: "message deduplication value",
	},
	{
		Name: "delayed-routing", Value: oneOf("on-publish", "when-due"),
		Help:   "Selects when an x-delayed-message exchange routes a message.",
		Policy: everything, Noun: "delayed routing: use on-publish or when-due", Format: dataformat.RabbitMQ43,
	},
	{
		Name: "alternate-exchange", Value: text,
		Help:   "The exchange that receives unroutable messages.",
		Policy: everything, Noun: "alternate exchange name",
	},
	{
		Name: "federation-upstream", Value: text, Feature: Federation,
		Help:   "Federates from this upstream.",
		Policy: everything, Noun: "federation upstream name", Format: dataformat.Federation,
	},
	{
		Name: "federation-upstream-set", Value: text, Feature: Federation,
		Help:   "Federates from each upstream of this set.",
		Policy: everything, Noun: "federation upstream set name", Format: dataformat.Federation,
	},
	{
		Name: "federation-upstream-pattern", Value: text, Feature: Federation,
		Help:   "Federates from each upstream whose name matches this regular expression.",
		Policy: everything, Noun: "federation upstream pattern name", Format: dataformat.Federation,
	},
}
