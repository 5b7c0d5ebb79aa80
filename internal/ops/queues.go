package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListQueues = Op[QueueQuery, []ListedQueue]{
		ID: "listQueues", Route: "GET /queues", Access: Member, Takes: Pages | Rates,
		Summary: "List queues",
	}
	ListDetailedQueues = Op[QueueQuery, []ListedQueue]{
		ID: "listDetailedQueues", Route: "GET /queues/detailed", Access: Member, Takes: Pages | Rates,
		Summary: "List queues, with the same fields as /queues",
	}
	ListVHostQueues = Op[QueueQuery, []ListedQueue]{
		ID: "listVhostQueues", Route: "GET /queues/{vhost}", Access: VHostUser, Takes: Pages | Rates,
		Summary: "List a vhost's queues",
	}
	ListUserQueues = Op[QueueQuery, []ListedQueue]{
		ID: "listUserQueues", Route: "GET /users/{user}/queues", Access: Member, Takes: Pages | Rates,
		Summary: "List the queues that a user has declared",
	}
	GetQueue = Op[None, api.QueueDetail]{
		ID: "getQueue", Route: "GET /queues/{vhost}/{queue}", Access: VHostUser, Takes: Columns | Rates,
		Summary: "Show a queue",
	}
	PutQueue = Op[QueueDeclaration, None]{
		ID: "putQueue", Route: "PUT /queues/{vhost}/{queue}", Access: VHostUser, Statuses: createdOrChanged,
		Summary: "Declare a queue",
	}
	DeleteQueue = Op[QueueDeletion, None]{
		ID: "deleteQueue", Route: "DELETE /queues/{vhost}/{queue}", Access: VHostUser, Destructive: true, Takes: Erasure,
		Summary: "Delete a queue",
	}
	PurgeQueue = Op[None, None]{
		ID: "purgeQueue", Route: "DELETE /queues/{vhost}/{queue}/contents", Access: VHostUser, Destructive: true, Takes: Erasure,
		Summary: "Purge a queue",
	}
	DeleteQueues = Op[QueuePattern, api.QueueRemoval]{
		ID: "deleteQueues", Route: "DELETE /bulk/{vhost}/queues", Access: VHostUser, Added: true, Destructive: true, Takes: Erasure,
		Summary: "Delete the queues that match a pattern", Manual: "../docs/undo.md#many-queues-at-once",
	}
	PurgeQueues = Op[QueuePattern, api.QueueRemoval]{
		ID: "purgeQueues", Route: "DELETE /bulk/{vhost}/queues/contents", Access: VHostUser, Added: true, Destructive: true, Takes: Erasure,
		Summary: "Purge the queues that match a pattern", Manual: "../docs/undo.md#many-queues-at-once",
	}
	PauseQueue = Op[None, None]{
		ID: "pauseQueue", Route: "PUT /queues/{vhost}/{queue}/pause", Access: VHostUser, Added: true,
		Summary: "Stop a queue's deliveries", Manual: "../docs/messages.md#pause-a-queue",
		Details: "The queue's `state` becomes `paused`.",
	}
	ResumeQueue = Op[None, None]{
		ID: "resumeQueue", Route: "PUT /queues/{vhost}/{queue}/resume", Access: VHostUser, Added: true,
		Summary: "Continue a queue's deliveries", Manual: "../docs/messages.md#pause-a-queue",
	}
	ControlQueue = Op[QueueAction, None]{
		ID: "controlQueue", Route: "POST /queues/{vhost}/{queue}/actions", Access: Administrator,
		Summary: "Refuse an action of mirrored queues, as RabbitMQ 4 does",
	}
	GetVHostInventory = Op[None, api.Contents]{
		ID: "getVhostInventory", Route: "GET /inventory/{vhost}", Access: VHostUser, Added: true, Takes: Columns,
		Summary: "Count a vhost's messages by state", Manual: "#inventories-and-previews",
	}
	GetQueueInventory = Op[None, api.Contents]{
		ID: "getQueueInventory", Route: "GET /inventory/{vhost}/queues/{queue}", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Count a queue's messages by state", Manual: "#inventories-and-previews",
	}
	GetExchangeInventory = Op[None, api.Contents]{
		ID: "getExchangeInventory", Route: "GET /inventory/{vhost}/exchanges/{exchange}", Access: VHostUser, Added: true,
		Takes:   Columns,
		Summary: "Count the messages that an exchange holds", Manual: "#inventories-and-previews",
	}
)

// QueueTypeQuery filters queues or their consumers.
type QueueTypeQuery struct {
	Type string `query:"type" enum:"classic,quorum,stream"`
}

// QueueQuery selects queues and their statistics.
type QueueQuery struct {
	QueueTypeQuery
	DisableStats bool `query:"disable_stats" doc:"Omits statistics"`
	Totals       bool `query:"enable_queue_totals" doc:"Keeps the message counts despite disable_stats"`

	HidePartitions bool `query:"hide_partitions" doc:"Omits the partitions of Kafka topics and super streams"`
}

// ListedQueue is a queue in a list.
type ListedQueue struct {
	api.Queue
	Replicas
}

// Replicas are the nodes that store every quorum queue and stream.
type Replicas struct {
	Leader  string   `json:"leader,omitempty" part:"settings"`
	Members []string `json:"members,omitempty" part:"settings"`
	Online  []string `json:"online,omitempty" part:"settings"`
}

// QueueArguments are the Arguments of a queue.
type QueueArguments map[string]any

// QueueDeclaration has the fields of queue.declare.
type QueueDeclaration struct {
	Durable    bool           `json:"durable" is:"explicit audited"`
	AutoDelete bool           `json:"auto_delete" is:"explicit audited"`
	Arguments  QueueArguments `json:"arguments" is:"audited"`
	Node       string         `json:"node" is:"lenient audited" doc:"Only validated, because queues are not placed on nodes"`
}

// QueueDeletion has the conditions of queue.delete.
type QueueDeletion struct {
	IfUnused bool `query:"if-unused" is:"audited" doc:"Fails if the queue has consumers"`
	IfEmpty  bool `query:"if-empty" is:"audited" doc:"Fails if the queue has messages"`
}

// QueuePattern selects classic and quorum queues.
type QueuePattern struct {
	Pattern  string `query:"pattern" is:"expected audited" doc:"A regular expression for the names, as in a policy"`
	IfUnused bool   `query:"if-unused" is:"audited" doc:"Skips the queues that have consumers"`
	IfEmpty  bool   `query:"if-empty" is:"audited" doc:"Skips the queues that have messages"`
}

// QueueAction has no valid value.
type QueueAction struct {
	Action string `json:"action" is:"required audited"`
}
