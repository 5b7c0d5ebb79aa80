package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListStreamConnections = Op[None, []api.Connection]{
		ID: "listStreamConnections", Route: "GET /stream/connections", Access: Member, Takes: Pages | Rates,
		Summary: "List stream connections",
	}
	ListVHostStreamConnections = Op[None, []api.Connection]{
		ID: "listVhostStreamConnections", Route: "GET /stream/connections/{vhost}", Access: VHostUser,
		Takes:   Pages | Rates,
		Summary: "List a vhost's stream connections",
	}
	GetStreamConnection = Op[None, api.Connection]{
		ID: "getStreamConnection", Route: "GET /stream/connections/{vhost}/{connection}", Access: VHostUser,
		Takes:   Rates,
		Summary: "Show a stream connection",
	}
	CloseStreamConnection = Op[CloseReason, None]{
		ID: "closeStreamConnection", Route: "DELETE /stream/connections/{vhost}/{connection}", Access: VHostUser,
		Destructive: true,
		Summary:     "Close a stream connection",
	}
	ListConnectionStreamConsumers = Op[None, []StreamConsumer]{
		ID: "listConnectionStreamConsumers", Route: "GET /stream/connections/{vhost}/{connection}/consumers",
		Access: VHostUser, Takes: List,
		Summary: "List a connection's stream consumers",
	}
	ListConnectionStreamPublishers = Op[None, []StreamPublisher]{
		ID: "listConnectionStreamPublishers", Route: "GET /stream/connections/{vhost}/{connection}/publishers",
		Access: VHostUser, Takes: List,
		Summary: "List a connection's stream publishers",
	}
	ListStreamConsumers = Op[None, []StreamConsumer]{
		ID: "listStreamConsumers", Route: "GET /stream/consumers", Access: Member, Takes: List,
		Summary: "List stream consumers",
	}
	ListVHostStreamConsumers = Op[None, []StreamConsumer]{
		ID: "listVhostStreamConsumers", Route: "GET /stream/consumers/{vhost}", Access: VHostUser, Takes: List,
		Summary: "List a vhost's stream consumers",
	}
	ListStreamPublishers = Op[None, []StreamPublisher]{
		ID: "listStreamPublishers", Route: "GET /stream/publishers", Access: Member, Takes: List,
		Summary: "List stream publishers",
	}
	ListVHostStreamPublishers = Op[None, []StreamPublisher]{
		ID: "listVhostStreamPublishers", Route: "GET /stream/publishers/{vhost}", Access: VHostUser, Takes: List,
		Summary: "List a vhost's stream publishers",
	}
	ListPublishersOfStream = Op[None, []StreamPublisher]{
		ID: "listPublishersOfStream", Route: "GET /stream/publishers/{vhost}/{queue}", Access: VHostUser, Takes: List,
		Summary: "List the publishers of a stream",
	}
	ListSuperStreams = Op[None, []api.SuperStream]{
		ID: "listSuperStreams", Route: "GET /stream/super-streams", Access: Member, Added: true, Takes: Pages,
		Summary: "List super streams", Manual: "../docs/streams.md#super-streams",
	}
	ListVHostSuperStreams = Op[None, []api.SuperStream]{
		ID: "listVhostSuperStreams", Route: "GET /stream/super-streams/{vhost}", Access: VHostUser, Added: true,
		Takes:   Pages,
		Summary: "List a vhost's super streams",
	}
	GetSuperStream = Op[None, api.SuperStream]{
		ID: "getSuperStream", Route: "GET /stream/super-streams/{vhost}/{name}", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Show a super stream",
	}
	PutSuperStream = Op[SuperStreamDeclaration, None]{
		ID: "putSuperStream", Route: "PUT /stream/super-streams/{vhost}/{name}", Access: VHostUser,
		Summary: "Create a super stream",
	}
	DeleteSuperStream = Op[None, None]{
		ID: "deleteSuperStream", Route: "DELETE /stream/super-streams/{vhost}/{name}", Access: VHostUser, Added: true,
		Destructive: true, Takes: Erasure,
		Summary: "Delete a super stream and its partitions",
	}
	GetSuperStreamSettings = Op[None, api.TopicSettings]{
		ID: "getSuperStreamSettings", Route: "GET /stream/super-streams/{vhost}/{name}/topic-settings",
		Access: VHostUser, Added: true, Takes: Columns,
		Summary: "Show a super stream's storage settings by Kafka's names",
		Details: "Each of `variants` has the `settings` of some `streams`.",
	}
	GetStreamSettings = Op[None, api.TopicSettings]{
		ID: "getStreamSettings", Route: "GET /queues/{vhost}/{queue}/topic-settings", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Show a stream's storage settings by Kafka's names",
		Details: "`partitions` is 0 unless a topic has the name.",
	}
	GetStreamTracking = Op[None, StreamTracking]{
		ID: "getStreamTracking", Route: "GET /stream/{vhost}/{queue}/tracking", Access: VHostUser,
		Summary: "Show a stream's stored offsets and publisher sequences",
	}
	PutStreamOffset = Op[StreamOffset, None]{
		ID: "putStreamOffset", Route: "PUT /stream/{vhost}/{queue}/offsets/{name}", Access: VHostUser, Added: true,
		Summary: "Store a consumer's offset",
	}
)

// StreamConnection names the connection of a stream client.
type StreamConnection struct {
	api.Peer
	User string `json:"user"`
	Node string `json:"node"`
}

// StreamConsumer is a subscription over the stream protocol.
type StreamConsumer struct {
	Queue          api.QueueName    `json:"queue"`
	Connection     StreamConnection `json:"connection_details"`
	SubscriptionID int              `json:"subscription_id"`
	Credits        int64            `json:"credits"`
	Consumed       uint64           `json:"consumed"`
	Offset         uint64           `json:"offset"`
	OffsetLag      uint64           `json:"offset_lag"`
	Active         bool             `json:"active"`
	ActivityStatus string           `json:"activity_status"`
	Properties     map[string]any   `json:"properties"`
}

// StreamPublisher is a publisher over the stream protocol.
type StreamPublisher struct {
	Queue       api.QueueName    `json:"queue"`
	Connection  StreamConnection `json:"connection_details"`
	PublisherID int              `json:"publisher_id"`
	Reference   string           `json:"reference"`
	Published   uint64           `json:"published"`
	Confirmed   uint64           `json:"confirmed"`
	Errored     uint64           `json:"errored"`
}

// SuperStreamDeclaration needs either Partitions or BindingKeys.
type SuperStreamDeclaration struct {
	Node        string    `json:"node" is:"lenient audited" doc:"Only validated, because every node stores all streams"`
	Partitions  Raw[int]  `json:"partitions" is:"nullable audited"`
	BindingKeys *string   `json:"binding-keys" is:"nullable audited" doc:"One key per partition, separated by commas"`
	Arguments   Arguments `json:"arguments" is:"audited"`
}

// StreamTracking has the positions of named consumers and publishers.
type StreamTracking struct {
	Offsets map[string]uint64 `json:"offsets"`
	Writers map[string]uint64 `json:"writers"`
}

// StreamOffset is the position of a named consumer.
type StreamOffset struct {
	Offset Raw[uint64] `json:"offset" is:"expected audited"`
}
