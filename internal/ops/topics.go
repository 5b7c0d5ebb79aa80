package ops

import "github.com/firemq/firemq/mgmt/api"

const topicsManual = "../docs/kafka.md#topics"

var (
	ListTopics = Op[None, []api.Topic]{
		ID: "listTopics", Route: "GET /kafka/topics", Access: Member, Added: true, Takes: Pages,
		Summary: "List Kafka topics with their size and lag", Manual: topicsManual,
	}
	ListVHostTopics = Op[None, []api.Topic]{
		ID: "listVhostTopics", Route: "GET /kafka/topics/{vhost}", Access: VHostReader, Added: true, Takes: Pages,
		Summary: "List a vhost's Kafka topics",
	}
	GetTopic = Op[None, api.TopicDetail]{
		ID: "getTopic", Route: "GET /kafka/topics/{vhost}/{name}", Access: VHostReader, Added: true, Takes: Columns,
		Summary: "Show a Kafka topic with its partitions and settings",
	}
	CreateTopic = Op[NewTopic, None]{
		ID: "createTopic", Route: "PUT /kafka/topics/{vhost}/{name}", Access: VHostUser, Added: true, Strict: true,
		Statuses: []int{201},
		Summary:  "Create a Kafka topic", Manual: topicsManual,
		Details: "It fails if the topic exists.",
	}
	AlterTopic = Op[SettingValues, []api.SettingChange]{
		ID: "alterTopic", Route: "POST /kafka/topics/{vhost}/{name}/settings", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Change settings of a Kafka topic", Manual: "../docs/kafka.md#topic-settings",
	}
	AddPartitions = Op[PartitionCount, None]{
		ID: "addPartitions", Route: "POST /kafka/topics/{vhost}/{name}/partitions", Access: VHostUser, Added: true, Strict: true,
		Summary: "Add partitions to a Kafka topic", Manual: topicsManual,
	}
	DeleteTopic = Op[None, None]{
		ID: "deleteTopic", Route: "DELETE /kafka/topics/{vhost}/{name}", Access: VHostUser, Added: true,
		Destructive: true, Takes: Erasure,
		Summary: "Delete a Kafka topic and its records",
	}
)

// SettingValues has settings by Kafka's names.
type SettingValues struct {
	Settings map[string]any `json:"settings" is:"audited" doc:"Values such as retention.ms. Null or an empty text selects the default."`
}

// NewTopic describes a topic to create.
type NewTopic struct {
	Partitions *int `json:"partitions" is:"nullable audited" doc:"By default, the broker's kafka.partitions"`
	SettingValues
}

// PartitionCount is the size of a topic after a change.
type PartitionCount struct {
	Partitions int `json:"partitions" is:"required audited" doc:"The new total"`
}
