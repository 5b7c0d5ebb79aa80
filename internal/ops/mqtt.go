package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListMQTTSessions = Op[None, []api.MQTTSession]{
		ID: "listMqttSessions", Route: "GET /mqtt/sessions", Access: Member, Added: true, Takes: Pages,
		Summary: "List MQTT sessions", Manual: "../docs/mqtt.md#inspecting-clients-and-retained-messages",
	}
	ListVHostMQTTSessions = Op[None, []api.MQTTSession]{
		ID: "listVhostMqttSessions", Route: "GET /mqtt/sessions/{vhost}", Access: VHostReader, Added: true, Takes: Pages,
		Summary: "List a vhost's MQTT sessions",
	}
	GetMQTTSession = Op[None, api.MQTTSessionDetail]{
		ID: "getMqttSession", Route: "GET /mqtt/sessions/{vhost}/{client_id}", Access: VHostReader, Added: true,
		Takes:   Columns,
		Summary: "Show an MQTT session with its subscriptions",
	}
	ListRetained = Op[RetainedQuery, api.Page[api.RetainedMessage]]{
		ID: "listRetained", Route: "GET /mqtt/retained/{vhost}", Access: VHostUser, Added: true, Takes: Pages,
		Summary: "List a page of retained messages",
		Details: "Each has 256 payload bytes by default, and at most 16 KiB.",
	}
	DeleteRetained = Op[RetainedSelection, api.RetainedDeletion]{
		ID: "deleteRetained", Route: "POST /mqtt/retained/{vhost}/delete", Access: VHostUser, Added: true,
		Destructive: true, Body: LargeBody, Strict: true,
		Summary: "Delete retained messages",
	}
)

// RetainedQuery selects retained messages to list.
type RetainedQuery struct {
	TopicFilter string `query:"topic_filter" doc:"# by default"`
	Truncate    *int   `query:"truncate" default:"256" range:"0,16384" doc:"Maximum payload bytes per message"`
}

// RetainedSelection selects retained messages to delete.
type RetainedSelection struct {
	TopicFilter string `json:"topic_filter" is:"required audited"`
}
