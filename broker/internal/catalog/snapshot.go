package catalog

import (
	"encoding/json"

	"github.com/firemq/firemq/broker/internal/provenance"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/route"
)

// Snapshot is all durable state except messages. Package definitions writes it as RabbitMQ's JSON.
type Snapshot struct {
	// Position is the journal position of the last topology change it holds.
	Position uint64
	// NextQueueID is the journal id of the next durable queue.
	NextQueueID uint64
	// Directory identifies the data directory that the ids belong to; the broker does not use it.
	Directory string
	// Unverified means that queues may have been edited out, so an id below NextQueueID that no
	// queue has does not prove a deletion.
	Unverified bool
	// Omitted are queues that were edited out. Recovery restores those that have messages.
	Omitted []QueueDef

	VHosts      []string
	VHostLimits map[string]Limits
	VHostMeta   map[string]VHostMeta
	Globals     map[string]json.RawMessage
	Policies    []PolicyDef
	Parameters  []Parameter
	Users       UserDefs
	Exchanges   []ExchangeDef
	Queues      []QueueDef
	Bindings    []route.Binding
	Topics      []topics.Def
	ACLs        map[string][]*acl.ACL // by vhost

	// NonDurableExchanges are separate, because all of Exchanges are durable whatever their flag says.
	NonDurableExchanges []ExchangeDef
	// BoundExchanges has the vhost and name of each auto-delete exchange that has had a binding.
	BoundExchanges [][2]string
	// Deleted has the objects in the trash. Its type is internal to FireMQ.
	Deleted []Deleted
	// Trash has the trash's highest ID and its losses. Its type is internal to FireMQ.
	Trash trash.Notes
	// Provenance has the topics whose ACLs cover entries of the trash, or is nil if they are unknown.
	// Its type is internal to FireMQ.
	Provenance *provenance.Record

	// Warnings describe the unsupported contents of a document. Recovery logs them.
	Warnings []string
}

// Exchange is the declaration of an exchange.
type Exchange struct {
	Name       string
	Type       string
	Durable    bool
	AutoDelete bool
	Internal   bool
	Args       table.Table

	routesWhenDue bool   // see ForView; not stored
	cacheID       string // see CacheID
}

// ForView returns x with the result for RoutesWhenDue. The flag cannot be a field of
// broker.ExchangeView, because that would break literals of the released type.
func ForView(x Exchange, routesWhenDue bool) Exchange {
	x.routesWhenDue = routesWhenDue
	return x
}

// RoutesWhenDue reports whether the exchange of a view holds delayed messages.
func RoutesWhenDue(x *Exchange) bool { return x.routesWhenDue }

// ExchangeDef is a stored exchange.
type ExchangeDef struct {
	VHost string
	Exchange
}

// QueueDef is a durable queue.
type QueueDef struct {
	VHost      string
	Name       string
	ID         uint64 // in the journal
	AutoDelete bool
	Args       table.Table
	User       string `json:",omitempty"` // the user that declared it; "" if unknown
	Paused     bool   `json:",omitempty"`
	// Grouped says that x-group-by applies. Earlier releases stored that argument without an effect.
	Grouped bool `json:",omitempty"`
}

// VHostMeta is the metadata of a vhost.
type VHostMeta struct {
	Description      string   `json:"description,omitempty"`
	Tags             []string `json:"tags,omitempty"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"` // "": the broker's default
	Tracing          bool     `json:"tracing,omitempty"`
	Protected        bool     `json:"protected_from_deletion,omitempty"` // deletion is refused
}

// Empty reports whether no field is set.
func (m *VHostMeta) Empty() bool {
	return m.Description == "" && len(m.Tags) == 0 && m.DefaultQueueType == "" && !m.Tracing && !m.Protected
}

// Limits maps names such as "max-queues" to values. A negative value means no limit.
type Limits map[string]int

// Limit returns one limit, and whether it applies.
func Limit(l Limits, name string) (n int, limited bool) {
	n, ok := l[name]
	return n, ok && n >= 0
}
