package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListPolicies = Op[None, []api.Policy]{
		ID: "listPolicies", Route: "GET /policies", Access: Member, Takes: List,
		Summary: "List policies",
	}
	ListVHostPolicies = Op[None, []api.Policy]{
		ID: "listVhostPolicies", Route: "GET /policies/{vhost}", Access: VHostUser, Takes: List,
		Summary: "List a vhost's policies",
	}
	GetPolicy = Op[None, api.Policy]{
		ID: "getPolicy", Route: "GET /policies/{vhost}/{name}", Access: VHostPolicymaker, Takes: Columns,
		Summary: "Show a policy",
	}
	PutPolicy = Op[PolicyChange, None]{
		ID: "putPolicy", Route: "PUT /policies/{vhost}/{name}", Access: VHostPolicymaker, Destructive: true,
		Statuses: createdOrChanged,
		Summary:  "Create or replace a policy",
	}
	DeletePolicy = Op[None, None]{
		ID: "deletePolicy", Route: "DELETE /policies/{vhost}/{name}", Access: VHostPolicymaker, Destructive: true,
		Summary: "Delete a policy",
	}
	ListOperatorPolicies = Op[None, []api.Policy]{
		ID: "listOperatorPolicies", Route: "GET /operator-policies", Access: Member, Takes: List,
		Summary: "List operator policies",
	}
	ListVHostOperatorPolicies = Op[None, []api.Policy]{
		ID: "listVhostOperatorPolicies", Route: "GET /operator-policies/{vhost}", Access: VHostUser, Takes: List,
		Summary: "List a vhost's operator policies",
	}
	GetOperatorPolicy = Op[None, api.Policy]{
		ID: "getOperatorPolicy", Route: "GET /operator-policies/{vhost}/{name}", Access: Administrator, Takes: Columns,
		Summary: "Show an operator policy",
	}
	PutOperatorPolicy = Op[PolicyChange, None]{
		ID: "putOperatorPolicy", Route: "PUT /operator-policies/{vhost}/{name}", Access: Administrator,
		Destructive: true, NeedsJSON: true, Statuses: createdOrChanged,
		Summary: "Create or replace an operator policy",
	}
	DeleteOperatorPolicy = Op[None, None]{
		ID: "deleteOperatorPolicy", Route: "DELETE /operator-policies/{vhost}/{name}", Access: Administrator,
		Destructive: true,
		Summary:     "Delete an operator policy",
	}
	ListParameters = Op[None, []api.Parameter]{
		ID: "listParameters", Route: "GET /parameters", Access: Policymaker, Takes: PagesOnRequest,
		Summary: "List parameters",
	}
	ListComponentParameters = Op[None, []api.Parameter]{
		ID: "listComponentParameters", Route: "GET /parameters/{component}", Access: Policymaker, Takes: PagesOnRequest,
		Summary: "List a component's parameters",
	}
	ListVHostParameters = Op[None, []api.Parameter]{
		ID: "listVhostParameters", Route: "GET /parameters/{component}/{vhost}", Access: VHostPolicymaker,
		Takes:   PagesOnRequest,
		Summary: "List a component's parameters in a vhost",
	}
	GetParameter = Op[None, api.Parameter]{
		ID: "getParameter", Route: "GET /parameters/{component}/{vhost}/{name}", Access: VHostPolicymaker,
		Takes:   Columns,
		Summary: "Show a parameter",
		Details: "The URIs of shovels and upstreams include their passwords.",
	}
	PutParameter = Op[ParameterChange, None]{
		ID: "putParameter", Route: "PUT /parameters/{component}/{vhost}/{name}", Access: VHostPolicymaker,
		Statuses: createdOrChanged,
		Summary:  "Set a parameter, such as a shovel or a federation upstream",
	}
	DeleteParameter = Op[None, None]{
		ID: "deleteParameter", Route: "DELETE /parameters/{component}/{vhost}/{name}", Access: VHostPolicymaker,
		Destructive: true,
		Summary:     "Delete a parameter",
	}
	ListGlobalParameters = Op[None, []api.GlobalParameter]{
		ID: "listGlobalParameters", Route: "GET /global-parameters", Access: Policymaker, Takes: List,
		Summary: "List global parameters",
	}
	GetGlobalParameter = Op[None, api.GlobalParameter]{
		ID: "getGlobalParameter", Route: "GET /global-parameters/{name}", Access: Policymaker, Takes: Columns,
		Summary: "Show a global parameter",
	}
	PutGlobalParameter = Op[GlobalParameterChange, None]{
		ID: "putGlobalParameter", Route: "PUT /global-parameters/{name}", Access: Policymaker,
		Statuses: createdOrChanged,
		Summary:  "Set a global parameter",
	}
	DeleteGlobalParameter = Op[None, None]{
		ID: "deleteGlobalParameter", Route: "DELETE /global-parameters/{name}", Access: Policymaker,
		Summary: "Delete a global parameter",
	}
)

// PolicyDefinition has the keys that a policy sets.
type PolicyDefinition map[string]any

// PolicyChange is parsed like a policy in definitions.
type PolicyChange struct {
	Pattern    string           `json:"pattern" is:"required audited" doc:"A regular expression for names"`
	Definition PolicyDefinition `json:"definition" is:"required audited"`
	Priority   int              `json:"priority" is:"explicit audited"`
	ApplyTo    string           `json:"apply-to" is:"explicit audited" enum:"all,exchanges,queues,classic_queues,quorum_queues,streams"`
	Semantics  string           `json:"firemq_semantics" is:"audited" enum:"rabbitmq,firemq" doc:"By default, that of the replaced policy"`
}

// ParameterChange can hold the passwords of URIs.
type ParameterChange struct {
	Value Raw[any] `json:"value" is:"required secret" doc:"An object, or a list for federation-upstream-set"`
}

// GlobalParameterChange has any JSON value.
type GlobalParameterChange struct {
	Value Raw[any] `json:"value" is:"required nullable secret"`
}
