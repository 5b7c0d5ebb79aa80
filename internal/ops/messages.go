package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	Publish = Op[NewMessage, Routed]{
		ID: "publish", Route: "POST /exchanges/{vhost}/{exchange}/publish", Access: VHostUser, Body: LargeBody,
		Audit:   AuditNever,
		Summary: "Publish a message",
	}
	GetMessages = Op[Fetch, []api.Message]{
		ID: "getMessages", Route: "POST /queues/{vhost}/{queue}/get", Access: VHostUser, Takes: Columns,
		Summary: "Get messages from a queue",
	}
	BrowseQueue = Op[BrowseQuery, api.Browse]{
		ID: "browseQueue", Route: "GET /queues/{vhost}/{queue}/messages", Access: VHostUser, Added: true, Takes: Columns,
		Summary: "Browse or search a queue or a stream", Manual: "#browse",
	}
	ListUnacked = Op[UnackedQuery, []api.UnackedMessage]{
		ID: "listUnacked", Route: "GET /queues/{vhost}/{queue}/unacked", Access: VHostUser, Added: true, Takes: Columns,
		Summary: "List unacknowledged messages with their consumers",
	}
	ListBlockedGroups = Op[GroupsQuery, api.MessageGroups]{
		ID: "listBlockedGroups", Route: "GET /queues/{vhost}/{queue}/groups", Access: VHostUser, Added: true,
		Summary: "List the longest and the oldest blocked message groups", Manual: "../docs/work-queues.md#find-a-blocked-group",
		Details: "It needs the read permission on the queue.",
	}
	GroupDeadLetters = Op[BrowseQuery, api.DeadLetters]{
		ID: "groupDeadLetters", Route: "GET /queues/{vhost}/{queue}/dead-letters", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Count dead letters by cause", Manual: "#dead-letters-by-cause",
	}
	CopyMessages = Op[Transfer, api.Transferred]{
		ID: "copyMessages", Route: "POST /queues/{vhost}/{queue}/messages/copy", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Copy messages to another queue", Manual: "#change-messages",
	}
	MoveMessages = Op[Transfer, api.Transferred]{
		ID: "moveMessages", Route: "POST /queues/{vhost}/{queue}/messages/move", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Move messages to another queue", Manual: "#change-messages",
	}
	DeleteMessages = Op[MessageSelection, api.Transferred]{
		ID: "deleteMessages", Route: "POST /queues/{vhost}/{queue}/messages/delete", Access: VHostUser, Added: true,
		Destructive: true, Takes: Erasure, Strict: true,
		Summary: "Delete selected messages", Manual: "#change-messages",
	}
	ReplayMessages = Op[Replay, api.Transferred]{
		ID: "replayMessages", Route: "POST /queues/{vhost}/{queue}/messages/replay", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Return dead letters to their source", Manual: "#change-messages",
	}
	Republish = Op[EditedCopy, Routed]{
		ID: "republish", Route: "POST /queues/{vhost}/{queue}/messages/republish", Access: VHostUser, Added: true,
		Body: LargeBody, Strict: true,
		Summary: "Publish an edited copy of a message", Manual: "#publish-an-edited-copy",
	}
	ReleaseRetries = Op[None, api.Released]{
		ID: "releaseRetries", Route: "POST /queues/{vhost}/{queue}/retries/release", Access: VHostUser, Added: true,
		Summary: "End the wait of delayed retries", Manual: "../docs/retries.md#inspect-and-release-retries",
	}
	BrowseExchange = Op[BrowseQuery, api.Browse]{
		ID: "browseExchange", Route: "GET /exchanges/{vhost}/{exchange}/messages", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Browse held messages", Manual: "../docs/retries.md#hold-messages-in-the-exchange",
		Details: "It needs the read permission on the exchange.",
	}
	CopyHeld = Op[Transfer, api.Transferred]{
		ID: "copyHeld", Route: "POST /exchanges/{vhost}/{exchange}/messages/copy", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Copy held messages to a queue", Manual: "../docs/messages.md#scheduled-messages",
		Details: "It needs the read permission on the exchange.",
	}
	MoveHeld = Op[Transfer, api.Transferred]{
		ID: "moveHeld", Route: "POST /exchanges/{vhost}/{exchange}/messages/move", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Move held messages to a queue", Manual: "../docs/messages.md#scheduled-messages",
		Details: "It needs the read and configure permissions on the exchange.",
	}
	DeleteHeld = Op[MessageSelection, api.Transferred]{
		ID: "deleteHeld", Route: "POST /exchanges/{vhost}/{exchange}/messages/delete", Access: VHostUser, Added: true,
		Destructive: true, Takes: Erasure, Strict: true,
		Summary: "Delete selected held messages", Manual: "../docs/messages.md#scheduled-messages",
		Details: "It needs the read and configure permissions on the exchange.",
	}
	PurgeExchange = Op[None, None]{
		ID: "purgeExchange", Route: "DELETE /exchanges/{vhost}/{exchange}/contents", Access: VHostUser, Added: true,
		Destructive: true, Takes: Erasure,
		Summary: "Purge held messages", Manual: "../docs/retries.md#hold-messages-in-the-exchange",
		Details: "It needs the configure permission on the exchange.",
	}
)

// NewMessage is a message to publish.
type NewMessage struct {
	RoutingKey      string                 `json:"routing_key" is:"required"`
	Properties      Raw[MessageProperties] `json:"properties" is:"required"`
	Payload         Raw[string]            `json:"payload" is:"required"`
	PayloadEncoding Raw[string]            `json:"payload_encoding" is:"required" enum:"string,base64"`
}

// MessageProperties are the properties of AMQP 0-9-1.
type MessageProperties struct {
	ContentType     *string   `json:"content_type"`
	ContentEncoding *string   `json:"content_encoding"`
	Headers         Arguments `json:"headers"`
	DeliveryMode    *int      `json:"delivery_mode"`
	Priority        *int      `json:"priority"`
	CorrelationID   *string   `json:"correlation_id"`
	ReplyTo         *string   `json:"reply_to"`
	Expiration      *string   `json:"expiration"`
	MessageID       *string   `json:"message_id"`
	Timestamp       *int64    `json:"timestamp"`
	Type            *string   `json:"type"`
	UserID          *string   `json:"user_id"`
	AppID           *string   `json:"app_id"`
	ClusterID       *string   `json:"cluster_id"`
}

// Routed says whether a message has reached a queue.
type Routed struct {
	Routed bool `json:"routed"`
}

// Fetch takes messages from the head of a queue, as basic.get does.
type Fetch struct {
	AckMode  string `json:"ackmode" is:"required lenient audited" enum:"ack_requeue_true,ack_requeue_false,reject_requeue_true,reject_requeue_false"`
	Count    int    `json:"count" is:"required audited" doc:"Maximum number of messages"`
	Encoding string `json:"encoding" is:"required lenient audited" enum:"auto,base64"`
	Truncate *int   `json:"truncate" is:"nullable audited" default:"-1" doc:"Maximum payload bytes per message"`
}

// BrowseQuery selects a page of messages.
type BrowseQuery struct {
	State    *string     `query:"state" enum:"ready,unacked,delayed,retrying,retained,stored"`
	Cursor   string      `query:"cursor" doc:"Continues a previous response"`
	Offset   Raw[string] `query:"offset" doc:"Messages to skip. For a stream: first, last, next, an offset, an age or a time."`
	Count    int         `query:"count" is:"explicit" default:"100" range:"1,10000" doc:"Maximum number of messages"`
	Scan     int         `query:"scan" default:"100000" range:"1,100000" doc:"Maximum number of messages to examine"`
	Truncate *int        `query:"truncate" default:"-1" range:"-1,1073741824" doc:"Maximum payload bytes per message"`
	Encoding string      `query:"encoding" enum:"auto,base64"`

	// The conditions of a MessageFilter.
	Exchange    *string      `query:"exchange"`
	RoutingKey  *string      `query:"routing_key"`
	RecordKey   *string      `query:"record_key" doc:"In a stream, the key that Kafka consumers see"`
	Body        *string      `query:"body" doc:"A part of the body"`
	Headers     []string     `query:"header" doc:"NAME=VALUE, or NAME for any value"`
	Properties  []string     `query:"property" doc:"NAME=VALUE, or NAME for any value"`
	SourceQueue *string      `query:"source_queue" doc:"The queue that last dead-lettered the message"`
	Reason      *string      `query:"reason" doc:"Why the message was last dead-lettered"`
	OlderThan   Raw[float64] `query:"older_than" doc:"In seconds"`
	NewerThan   Raw[float64] `query:"newer_than" doc:"In seconds"`
	UseRegex    Raw[bool]    `query:"use_regex" default:"false" doc:"Treats all texts except the exchange as regular expressions"`
}

// UnackedQuery bounds a list of unacknowledged messages.
type UnackedQuery struct {
	Count int `query:"count" is:"explicit" default:"1000" range:"1,10000" doc:"Maximum number of messages"`
}

// GroupsQuery bounds a list of message groups.
type GroupsQuery struct {
	Count int `query:"count" is:"explicit" default:"10" range:"1,100" doc:"How many of the longest groups, and of the oldest ones"`
}

// MessageFilter matches the messages that meet all its conditions.
type MessageFilter struct {
	Exchange    *string        `json:"exchange"`
	RoutingKey  *string        `json:"routing_key"`
	RecordKey   *string        `json:"-"` // only a BrowseQuery has it, because streams have no actions
	Body        *string        `json:"body" doc:"A part of the body"`
	Headers     map[string]any `json:"headers" is:"nullable" doc:"Null matches any value. All items of a list must match."`
	Properties  map[string]any `json:"properties" is:"nullable" doc:"Like headers"`
	SourceQueue *string        `json:"source_queue" doc:"The queue that last dead-lettered the message"`
	Reason      *string        `json:"reason" doc:"Why the message was last dead-lettered"`
	OlderThan   Raw[float64]   `json:"older_than" doc:"In seconds"`
	NewerThan   Raw[float64]   `json:"newer_than" doc:"In seconds"`
	UseRegex    bool           `json:"use_regex" doc:"Treats all texts except the exchange as regular expressions"`
}

// MessageSelection picks messages of one state. It needs Filter, Sequences or All.
type MessageSelection struct {
	State     string         `json:"state" is:"audited" enum:"ready,delayed,retrying" doc:"The default is ready, and delayed for an exchange. Delayed includes retrying."`
	Filter    *MessageFilter `json:"filter" is:"nullable secret"`
	Sequences Raw[[]uint64]  `json:"sequences" is:"nullable audited" doc:"Up to 10,000 sequence numbers"`
	All       bool           `json:"all" is:"audited"`
	Limit     int            `json:"limit" is:"explicit nullable audited" default:"1000" doc:"At most 100,000, except in a preview"`
	Cursor    string         `json:"cursor" is:"audited" doc:"Continues a previous response"`
	Selection Raw[string]    `json:"selection" is:"nullable audited" doc:"Covers only the messages that existed at a preview or a browse request"`
}

// Transfer copies or moves messages.
type Transfer struct {
	MessageSelection
	To         string `json:"to" is:"required audited" doc:"The destination queue"`
	AllowDrops *bool  `json:"allow_drops" is:"audited" doc:"Continues when the destination loses messages to make room"`
}

// Replay returns dead letters.
type Replay struct {
	MessageSelection
	ThroughExchange bool  `json:"through_exchange" is:"audited" doc:"Publishes to the original exchange"`
	AllowDrops      *bool `json:"allow_drops" is:"audited" doc:"Continues when a destination loses messages to make room"`
}

// EditedCopy names a message as a browse response does, and has only the edits.
type EditedCopy struct {
	Sequence        Raw[uint64]            `json:"sequence" is:"required audited"`
	State           Raw[string]            `json:"state" is:"nullable audited" default:"ready"`
	Selection       Raw[string]            `json:"selection" is:"audited" doc:"Required for a queue"`
	StoredAt        Raw[int64]             `json:"stored_at" is:"nullable audited" doc:"Required for a stream"`
	Exchange        string                 `json:"exchange" is:"required audited"`
	RoutingKey      string                 `json:"routing_key" is:"required secret"`
	KeepRouting     bool                   `json:"keep_routing" is:"audited" doc:"The copy keeps its exchange and routing key. The two fields above must name a queue."`
	Properties      Raw[MessageProperties] `json:"properties" is:"secret" doc:"A JSON merge patch"`
	Payload         Raw[string]            `json:"payload" is:"secret"`
	PayloadEncoding Raw[string]            `json:"payload_encoding" is:"audited" enum:"string,base64"`
}
