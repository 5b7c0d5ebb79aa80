package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListConnections = Op[VHostQuery, []api.Connection]{
		ID: "listConnections", Route: "GET /connections", Access: Member, Takes: Pages | Rates,
		Summary: "List connections",
	}
	ListVHostConnections = Op[None, []api.Connection]{
		ID: "listVhostConnections", Route: "GET /vhosts/{vhost}/connections", Access: VHostUser, Takes: List | Rates,
		Summary: "List a vhost's connections",
	}
	GetConnection = Op[None, api.Connection]{
		ID: "getConnection", Route: "GET /connections/{connection}", Access: Member, Takes: Rates,
		Summary: "Show a connection",
	}
	CloseConnection = Op[CloseReason, None]{
		ID: "closeConnection", Route: "DELETE /connections/{connection}", Access: Member, Destructive: true,
		Summary: "Close a connection",
	}
	ListConnectionChannels = Op[None, []api.Channel]{
		ID: "listConnectionChannels", Route: "GET /connections/{connection}/channels", Access: Member,
		Takes:   List | Rates,
		Summary: "List a connection's channels",
	}
	ListConnectionSessions = Op[None, []AMQPSession]{
		ID: "listConnectionSessions", Route: "GET /connections/{connection}/sessions", Access: Member, Takes: List,
		Summary: "List the sessions of an AMQP 1.0 connection",
	}
	ListUserConnections = Op[None, []api.UserConnection]{
		ID: "listUserConnections", Route: "GET /connections/username/{user}", Access: Member, Takes: List,
		Summary: "List a user's connections",
	}
	CloseUserConnections = Op[CloseReason, None]{
		ID: "closeUserConnections", Route: "DELETE /connections/username/{user}", Access: Member, Destructive: true,
		Summary: "Close a user's connections",
	}
	ListChannels = Op[VHostQuery, []api.Channel]{
		ID: "listChannels", Route: "GET /channels", Access: Member, Takes: Pages | Rates,
		Summary: "List channels",
	}
	ListVHostChannels = Op[None, []api.Channel]{
		ID: "listVhostChannels", Route: "GET /vhosts/{vhost}/channels", Access: VHostUser, Takes: List | Rates,
		Summary: "List a vhost's channels",
	}
	GetChannel = Op[None, api.ChannelDetail]{
		ID: "getChannel", Route: "GET /channels/{channel}", Access: Member, Takes: Columns | Rates,
		Summary: "Show a channel",
	}
	ListConsumers = Op[QueueTypeQuery, []api.Consumer]{
		ID: "listConsumers", Route: "GET /consumers", Access: Member, Takes: List,
		Summary: "List consumers",
	}
	ListVHostConsumers = Op[QueueTypeQuery, []api.Consumer]{
		ID: "listVhostConsumers", Route: "GET /consumers/{vhost}", Access: VHostReader, Takes: List,
		Summary: "List a vhost's consumers",
	}
)

// VHostQuery filters a list that covers all vhosts.
type VHostQuery struct {
	VHost string `query:"vhost" doc:"Restricts the list to one vhost"`
}

// CloseReason has the options for closing a connection.
type CloseReason struct {
	Reason     string    `header:"X-Reason" is:"audited" doc:"The text that the client receives"`
	AllowDrops Raw[bool] `query:"allow-drops" is:"audited" doc:"Closes although queues drop requeued messages"`
}

// AMQPSession is an AMQP 1.0 session, with RabbitMQ's field names.
type AMQPSession struct {
	Channel              uint16     `json:"channel_number"`
	HandleMax            uint32     `json:"handle_max"`
	NextIncomingID       uint32     `json:"next_incoming_id"`
	IncomingWindow       uint32     `json:"incoming_window"`
	NextOutgoingID       uint32     `json:"next_outgoing_id"`
	RemoteIncomingWindow uint32     `json:"remote_incoming_window"`
	Unsettled            int        `json:"outgoing_unsettled_deliveries"`
	Incoming             []AMQPLink `json:"incoming_links"`
	Outgoing             []AMQPLink `json:"outgoing_links"`
}

// AMQPLink is a link of an AMQPSession. The optional fields depend on its direction.
type AMQPLink struct {
	Credit         uint32  `json:"credit"`
	DeliveryCount  uint32  `json:"delivery_count"`
	Handle         uint32  `json:"handle"`
	Name           string  `json:"link_name"`
	MaxMessageSize any     `json:"max_message_size"` // a number or "unlimited"
	Queue          *string `json:"queue_name,omitempty"`
	SendSettled    *bool   `json:"send_settled,omitempty"`
	SettleMode     *string `json:"snd_settle_mode,omitempty"`
	Source         *string `json:"source_address,omitempty"`
	Target         *string `json:"target_address,omitempty"`
}
