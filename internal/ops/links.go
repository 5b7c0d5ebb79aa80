package ops

import (
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	ListFederationLinks = Op[None, []api.FederationLink]{
		ID: "listFederationLinks", Route: "GET /federation-links", Access: Member, Takes: PagesOnRequest | Rates,
		Summary: "List federation links", Manual: "#shovels-and-federation",
		Details: "`local_channel` follows the visibility rules of `/channels`.",
	}
	ListVHostFederationLinks = Op[None, []api.FederationLink]{
		ID: "listVhostFederationLinks", Route: "GET /federation-links/{vhost}", Access: VHostReader,
		Takes:   PagesOnRequest | Rates,
		Summary: "List a vhost's federation links",
	}
	ListFailedFederationLinks = Op[None, []api.FederationLink]{
		ID: "listFailedFederationLinks", Route: "GET /federation-links/state/down", Access: Member,
		Takes:   PagesOnRequest | Rates,
		Summary: "List the federation links with the status error",
	}
	ListVHostFailedFederationLinks = Op[None, []api.FederationLink]{
		ID: "listVhostFailedFederationLinks", Route: "GET /federation-links/{vhost}/state/down", Access: VHostReader,
		Takes:   PagesOnRequest | Rates,
		Summary: "List a vhost's federation links with the status error",
	}
	RestartFederationLink = Op[None, None]{
		ID: "restartFederationLink", Route: "DELETE /federation-links/vhost/{vhost}/{id}/{node}/restart",
		Access:  VHostPolicymaker,
		Summary: "Reconnect a federation link",
		Details: "The node is ignored.",
	}
	ListShovels = Op[None, []api.Shovel]{
		ID: "listShovels", Route: "GET /shovels", Access: Member, Takes: List,
		Summary: "List shovels", Manual: "#shovels-and-federation",
		Details: "With the `monitoring` tag, this includes static shovels. The API cannot restart or delete them.",
	}
	ListVHostShovels = Op[None, []api.Shovel]{
		ID: "listVhostShovels", Route: "GET /shovels/{vhost}", Access: VHostReader, Takes: List,
		Summary: "List a vhost's shovels",
	}
	GetShovel = Op[None, api.Shovel]{
		ID: "getShovel", Route: "GET /shovels/vhost/{vhost}/{name}", Access: VHostReader, Takes: Columns,
		Summary: "Show a shovel",
	}
	DeleteShovel = Op[None, None]{
		ID: "deleteShovel", Route: "DELETE /shovels/vhost/{vhost}/{name}", Access: VHostPolicymaker,
		Summary: "Delete a shovel",
	}
	RestartShovel = Op[None, None]{
		ID: "restartShovel", Route: "DELETE /shovels/vhost/{vhost}/{name}/restart", Access: VHostPolicymaker,
		Summary: "Reconnect a shovel",
	}
	SetMessageAside = Op[SetAside, SetAsideResult]{
		ID: "setMessageAside", Route: "POST /refused-messages/{id}/set-aside", Access: Policymaker, Added: true,
		Summary: "Set aside the message that blocks a link", Manual: "../docs/shovels.md#setting-a-message-aside",
		Details: "The ID is that of a link's `refused_message`. The status is 409 if the message could be lost, unless " +
			"`discard` is true.",
	}
	CheckMoves = Op[moves.Question, []moves.Forecast]{
		ID: "checkMoves", Route: "POST /check-moves", Access: Administrator, Added: true, Body: DefinitionsBody,
		Summary: "Forecast how queues would treat the messages of a migration", Manual: "links.md#passes-of-a-migration",
	}
	GetMove = Op[None, moves.Status]{
		ID: "getMove", Route: "GET /moves/{vhost}/{queue}", Access: Administrator, Added: true, Takes: Columns,
		Summary: "Show a pass of a migration",
	}
	StartMove = Op[moves.Request, None]{
		ID: "startMove", Route: "PUT /moves/{vhost}/{queue}", Access: Administrator, Added: true, Statuses: []int{201},
		Summary: "Start a pass of a migration",
	}
	StopMove = Op[None, None]{
		ID: "stopMove", Route: "POST /moves/{vhost}/{queue}/stop", Access: Administrator, Added: true,
		Summary: "Stop a pass of a migration",
	}
	RenewQueue = Op[None, None]{
		ID: "renewQueue", Route: "POST /moves/{vhost}/{queue}/renew", Access: Administrator, Added: true,
		Summary: "Restart a queue's expiry period",
	}
)

// SetAside has the consent to lose a message.
type SetAside struct {
	Discard bool `json:"discard" is:"audited"`
}

// SetAsideResult has a sentence for the operator.
type SetAsideResult struct {
	Result string `json:"result"`
}
