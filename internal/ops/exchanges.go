package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListExchanges = Op[None, []api.Exchange]{
		ID: "listExchanges", Route: "GET /exchanges", Access: Member, Takes: Pages | Rates,
		Summary: "List exchanges",
	}
	ListVHostExchanges = Op[None, []api.Exchange]{
		ID: "listVhostExchanges", Route: "GET /exchanges/{vhost}", Access: VHostUser, Takes: Pages | Rates,
		Summary: "List a vhost's exchanges",
	}
	GetExchange = Op[None, api.ExchangeDetail]{
		ID: "getExchange", Route: "GET /exchanges/{vhost}/{exchange}", Access: VHostUser, Takes: Columns | Rates,
		Summary: "Show an exchange",
	}
	PutExchange = Op[ExchangeDeclaration, None]{
		ID: "putExchange", Route: "PUT /exchanges/{vhost}/{exchange}", Access: VHostUser, Statuses: createdOrChanged,
		Summary: "Declare an exchange",
	}
	DeleteExchange = Op[ExchangeDeletion, None]{
		ID: "deleteExchange", Route: "DELETE /exchanges/{vhost}/{exchange}", Access: VHostUser, Destructive: true,
		Summary: "Delete an exchange",
	}
	ListBindings = Op[None, []api.Binding]{
		ID: "listBindings", Route: "GET /bindings", Access: Member, Takes: PagesOnRequest,
		Summary: "List bindings",
	}
	ListVHostBindings = Op[None, []api.Binding]{
		ID: "listVhostBindings", Route: "GET /bindings/{vhost}", Access: VHostUser, Takes: PagesOnRequest,
		Summary: "List a vhost's bindings",
	}
	ListBindingsFrom = Op[None, []api.Binding]{
		ID: "listBindingsFrom", Route: "GET /exchanges/{vhost}/{exchange}/bindings/source", Access: VHostUser,
		Takes:   PagesOnRequest,
		Summary: "List the bindings from an exchange",
	}
	ListBindingsTo = Op[None, []api.Binding]{
		ID: "listBindingsTo", Route: "GET /exchanges/{vhost}/{exchange}/bindings/destination", Access: VHostUser,
		Takes:   PagesOnRequest,
		Summary: "List the bindings to an exchange",
	}
	ListQueueBindings = Op[None, []api.Binding]{
		ID: "listQueueBindings", Route: "GET /queues/{vhost}/{queue}/bindings", Access: VHostUser, Takes: PagesOnRequest,
		Summary: "List the bindings to a queue",
	}
	ListBindingsBetween = Op[None, []api.Binding]{
		ID: "listBindingsBetween", Route: "GET /bindings/{vhost}/e/{exchange}/{type}/{destination}", Access: VHostUser,
		Takes:   PagesOnRequest,
		Summary: "List the bindings between an exchange and a destination",
	}
	CreateBinding = Op[NewBinding, None]{
		ID: "createBinding", Route: "POST /bindings/{vhost}/e/{exchange}/{type}/{destination}", Access: VHostUser,
		Statuses: []int{201},
		Summary:  "Bind a queue or an exchange",
	}
	GetBinding = Op[None, api.Binding]{
		ID: "getBinding", Route: "GET /bindings/{vhost}/e/{exchange}/{type}/{destination}/{props}", Access: VHostUser,
		Takes:   Columns,
		Summary: "Show a binding",
	}
	DeleteBinding = Op[None, None]{
		ID: "deleteBinding", Route: "DELETE /bindings/{vhost}/e/{exchange}/{type}/{destination}/{props}",
		Access: VHostUser, Destructive: true,
		Summary: "Delete a binding",
	}
)

// ExchangeDeclaration has the fields of exchange.declare.
type ExchangeDeclaration struct {
	Type       string    `json:"type" is:"audited" default:"direct"`
	Durable    bool      `json:"durable" is:"explicit audited"`
	AutoDelete bool      `json:"auto_delete" is:"explicit audited"`
	Internal   bool      `json:"internal" is:"explicit audited"`
	Arguments  Arguments `json:"arguments" is:"audited"`
}

// ExchangeDeletion has the condition of exchange.delete.
type ExchangeDeletion struct {
	IfUnused bool `query:"if-unused" is:"audited" doc:"Fails if the exchange is the source of a binding"`
}

// NewBinding has the parts of a binding that its path lacks.
type NewBinding struct {
	RoutingKey string    `json:"routing_key" is:"explicit nonnull audited"`
	Arguments  Arguments `json:"arguments" is:"nonnull audited"`
}
