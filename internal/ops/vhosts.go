package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListVHosts = Op[None, []api.VHost]{
		ID: "listVhosts", Route: "GET /vhosts", Access: Member, Takes: Pages | Rates,
		Summary: "List vhosts",
	}
	GetVHost = Op[None, api.VHost]{
		ID: "getVhost", Route: "GET /vhosts/{vhost}", Access: Administrator, Takes: Columns | Rates,
		Summary: "Show a vhost",
	}
	PutVHost = Op[VHostChange, None]{
		ID: "putVhost", Route: "PUT /vhosts/{vhost}", Access: Administrator, Statuses: createdOrChanged,
		Summary: "Create or change a vhost",
		Details: "Unlike in RabbitMQ, `\"protected_from_deletion\": true` protects the vhost. False does not remove a protection.",
	}
	DeleteVHost = Op[None, None]{
		ID: "deleteVhost", Route: "DELETE /vhosts/{vhost}", Access: Administrator, Destructive: true, Takes: Erasure,
		Summary: "Delete a vhost and its contents",
	}
	ProtectVHost = Op[None, None]{
		ID: "protectVhost", Route: "POST /vhosts/{vhost}/deletion/protection", Access: Administrator,
		Summary: "Protect a vhost from deletion",
	}
	UnprotectVHost = Op[None, None]{
		ID: "unprotectVhost", Route: "DELETE /vhosts/{vhost}/deletion/protection", Access: Administrator,
		Summary: "Allow the deletion of a vhost",
	}
	StartVHost = Op[None, None]{
		ID: "startVhost", Route: "POST /vhosts/{vhost}/start/{node}", Access: Administrator,
		Summary: "Confirm that a vhost is running",
	}
	ListVHostLimits = Op[None, []LimitsOfVHost]{
		ID: "listVhostLimits", Route: "GET /vhost-limits", Access: Member, Takes: List,
		Summary: "List the limits of vhosts",
	}
	GetVHostLimits = Op[None, []LimitsOfVHost]{
		ID: "getVhostLimits", Route: "GET /vhost-limits/{vhost}", Access: VHostReader, Takes: List,
		Summary: "Show a vhost's limits",
	}
	PutVHostLimit = Op[Limit, None]{
		ID: "putVhostLimit", Route: "PUT /vhost-limits/{vhost}/{limit}", Access: Administrator, NeedsJSON: true,
		Summary: "Set a vhost's limit", Manual: "#limits",
	}
	DeleteVHostLimit = Op[None, None]{
		ID: "deleteVhostLimit", Route: "DELETE /vhost-limits/{vhost}/{limit}", Access: Administrator,
		Summary: "Remove a vhost's limit",
	}
)

// VHostChange replaces a vhost's description, tags and default queue type.
type VHostChange struct {
	Description      string        `json:"description" is:"explicit audited"`
	Tags             Raw[api.Tags] `json:"tags" is:"audited"`
	DefaultQueueType string        `json:"default_queue_type" is:"audited" enum:"classic,quorum,stream"`
	OldQueueType     string        `json:"defaultqueuetype" is:"audited" doc:"RabbitMQ's older name of default_queue_type"`
	Tracing          *bool         `json:"tracing" is:"audited" doc:"Unchanged by default"`
	Protected        bool          `json:"protected_from_deletion" is:"nullable audited" doc:"True protects the vhost. False does not remove a protection."`
}

// LimitsOfVHost are the limits of one vhost.
type LimitsOfVHost struct {
	VHost string         `json:"vhost"`
	Value map[string]int `json:"value"`
}

// Limit is a limit of a vhost or a user.
type Limit struct {
	Value Raw[int] `json:"value" is:"required audited"`
}
