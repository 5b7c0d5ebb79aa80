package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListKafkaGroups = Op[KafkaGroupQuery, []api.KafkaGroup]{
		ID: "listKafkaGroups", Route: "GET /kafka/groups", Access: Member, Added: true, Takes: PagesOnRequest,
		Summary: "List Kafka consumer groups", Manual: "../docs/kafka.md#consumer-groups-and-lag",
		Details: "`?columns=` without `partitions` is much cheaper for many groups.",
	}
	ListVHostKafkaGroups = Op[KafkaGroupQuery, []api.KafkaGroup]{
		ID: "listVhostKafkaGroups", Route: "GET /kafka/groups/{vhost}", Access: VHostReader, Added: true,
		Takes:   PagesOnRequest,
		Summary: "List a vhost's Kafka consumer groups",
	}
	GetKafkaGroup = Op[KafkaGroupQuery, api.KafkaGroup]{
		ID: "getKafkaGroup", Route: "GET /kafka/groups/{vhost}/{name}", Access: VHostReader, Added: true, Takes: Columns,
		Summary: "Show a Kafka consumer group",
		Details: "`type` is its protocol.",
	}
	DeleteKafkaGroup = Op[None, None]{
		ID: "deleteKafkaGroup", Route: "DELETE /kafka/groups/{vhost}/{name}", Access: VHostUser, Added: true,
		Summary: "Delete a group and its offsets",
		Details: "The status is 409 while the group has members.",
	}
	ResetKafkaOffsets = Op[OffsetReset, []api.KafkaReset]{
		ID: "resetKafkaOffsets", Route: "POST /kafka/groups/{vhost}/{name}/reset-offsets", Access: VHostUser,
		Added:   true,
		Summary: "Reset a group's offsets", Manual: "../docs/kafka.md#reset-offsets-or-delete-a-group",
		Details: "The response lists the old and new offsets. The status is 409 while the group has members.",
	}
	ListKafkaTransactions = Op[None, []api.KafkaTransaction]{
		ID: "listKafkaTransactions", Route: "GET /kafka/transactions", Access: Member, Added: true, Takes: Pages,
		Summary: "List open Kafka transactions", Manual: "../docs/kafka-transactions.md",
		Details: "`age` and `timeout` are in milliseconds.",
	}
	ListVHostKafkaTransactions = Op[None, []api.KafkaTransaction]{
		ID: "listVhostKafkaTransactions", Route: "GET /kafka/transactions/{vhost}", Access: VHostReader, Added: true,
		Takes:   Pages,
		Summary: "List a vhost's open Kafka transactions",
	}
	AbortKafkaTransaction = Op[None, None]{
		ID: "abortKafkaTransaction", Route: "DELETE /kafka/transactions/{vhost}/{name}", Access: VHostUser, Added: true,
		Summary: "Abort the open transaction of a transactional ID, and fence its producer",
	}
	ListKafkaACLs = Op[ACLQuery, []api.KafkaACL]{
		ID: "listKafkaAcls", Route: "GET /kafka/acls", Access: Administrator, Added: true, Takes: PagesOnRequest,
		Summary: "List Kafka ACLs", Manual: "../docs/kafka-acls.md",
		Details: "Each has `principal`, `permission`, `operation`, `resource_type`, `resource_name`, `pattern_type` and " +
			"`host`. Definitions have the same objects under `kafka_acls`, and an import only adds them.",
	}
	ListVHostKafkaACLs = Op[ACLQuery, []api.KafkaACL]{
		ID: "listVhostKafkaAcls", Route: "GET /kafka/acls/{vhost}", Access: Administrator, Added: true,
		Takes:   PagesOnRequest,
		Summary: "List a vhost's Kafka ACLs",
	}
	CreateKafkaACLs = Op[ACLChange, api.KafkaACLs]{
		ID: "createKafkaAcls", Route: "POST /kafka/acls/{vhost}", Access: Administrator, Added: true, Body: LargeBody,
		Summary: "Add Kafka ACLs",
		Details: "`pattern_type` defaults to `literal`, and `host` to `*`. The response lists the new ACLs, and likely " +
			"mistakes as `warnings`. `notes` has the effects of Denies outside Kafka.",
	}
	DeleteKafkaACLs = Op[ACLChange, api.KafkaACLs]{
		ID: "deleteKafkaAcls", Route: "POST /kafka/acls/{vhost}/delete", Access: Administrator, Added: true,
		Body:    LargeBody,
		Summary: "Delete Kafka ACLs",
		Details: "The response lists the ACLs that existed.",
	}
)

// KafkaGroupQuery selects groups by what they read.
type KafkaGroupQuery struct {
	Stream string `query:"stream" doc:"Counts only this stream"`
	Topic  string `query:"topic" doc:"Counts only this topic"`
}

// OffsetReset moves the committed offsets of a group.
type OffsetReset struct {
	DryRun    bool        `json:"dry_run" is:"audited"`
	To        Raw[string] `json:"to" is:"expected audited" doc:"earliest, latest, an offset or an RFC 3339 time"`
	Topic     *string     `json:"topic" is:"audited" doc:"By default, all topics with a committed offset"`
	Partition *int        `json:"partition" is:"audited" doc:"By default, all partitions"`
}

// ACLQuery filters ACLs.
type ACLQuery struct {
	User string `query:"user" doc:"Selects the ACLs that apply to this user"`
}

// ACLChange lists ACLs to add or delete.
type ACLChange struct {
	ACLs Raw[[]api.KafkaACL] `json:"acls" is:"expected audited"`
}
