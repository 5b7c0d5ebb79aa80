package catalog

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/internal/provenance"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/route"
)

// The operations of a topology record.
const (
	OpDeclareExchange = "exchange.declare"
	OpDeleteExchange  = "exchange.delete"
	OpDeclareQueue    = "queue.declare"
	OpDeleteQueue     = "queue.delete"
	OpPauseQueue      = "queue.pause"  // since format 10
	OpAlterStream     = "stream.alter" // since format 5
	OpExtendTopic     = "topic.extend" // since format 7, like the next two
	OpDeleteTopic     = "topic.delete"
	OpBatch           = "batch" // several changes in one record
	OpBind            = "bind"
	OpUnbind          = "unbind"
	OpAddVHost        = "vhost.add"
	OpDeleteVHost     = "vhost.delete"
	OpVHostLimits     = "vhost.limits"
	OpPutPolicy       = "policy.put"
	OpDeletePolicy    = "policy.delete"
	OpUser            = "user" // a user's complete state, or its deletion
	OpVHostMeta       = "vhost.meta"
	OpGlobal          = "global"
	OpPutParameter    = "parameter.put"
	OpDeleteParameter = "parameter.delete"
	OpCreateACLs      = "acl.create" // since format 12, like the next
	OpDeleteACLs      = "acl.delete"
	OpKeep            = "trash.keep"    // since format 13, like the next two; it precedes the deletions in its batch
	OpRestore         = "trash.restore" // it follows the declarations in its batch
	OpForget          = "trash.forget"
)

// Change is one topology change. Its JSON form is the body of a topology record. L is the state
// that the broker attaches while it applies the change.
type Change[L any] struct {
	Op       string         `json:"op"`
	VHost    string         `json:"vhost"`
	Name     string         `json:"name,omitempty"`
	Exchange *Exchange      `json:"exchange,omitempty"`
	Queue    *QueueDef      `json:"queue,omitempty"`
	Binding  *route.Binding `json:"binding,omitempty"`
	Policy   *PolicyChange  `json:"policy,omitempty"`
	Limits   Limits         `json:"limits,omitempty"`
	User     *UserChange    `json:"user,omitempty"`
	Meta     *VHostMeta     `json:"meta,omitempty"`
	// Value is a global parameter's value, or nil for a deletion.
	Value json.RawMessage `json:"value,omitempty"`
	// Args are the arguments of Exchange, Queue or Binding, or the definition of the policy, as
	// an AMQP field table: JSON alone would lose their types.
	Args []byte `json:"args,omitempty"`

	Parameter *Parameter `json:"parameter,omitempty"`
	Paused    bool       `json:"paused,omitempty"`
	ACLs      []*acl.ACL `json:"acls,omitempty"`
	Deletion  *Deletion  `json:"deletion,omitempty"`
	// Trash has changes of the trash's ledger, in an OpForget for the ID 0. Earlier releases find no
	// such object, and ignore the record.
	Trash *trash.Notes `json:"trash,omitempty"`

	// WasBound makes an OpDeclareExchange the record of an auto-delete exchange's first binding.
	// Earlier releases take it for a repeated declaration.
	WasBound bool `json:"was_bound,omitempty"`

	// Provenance is the content of an OpForget without an object, which has no effect in earlier releases.
	Provenance *provenance.Record `json:"provenance,omitempty"`
	// Tracked says that the writer of the record also records the provenance. The steps of a batch omit it.
	Tracked bool `json:"tracked,omitempty"`

	Topic *topics.Def `json:"topic,omitempty"` // with the partitions to add
	Index int         `json:"index,omitempty"` // of the first added partition

	Steps []json.RawMessage `json:"steps,omitempty"` // of OpBatch: the bodies of topology records

	Batch []*Change[L] `json:"-"` // Encode derives Steps from it
	Local L            `json:"-"`
}

// NeedsVHost reports whether the change applies to an existing vhost.
func (c *Change[L]) NeedsVHost() bool {
	return c.Op != OpUser && c.Op != OpGlobal && c.Op != OpAddVHost && c.Op != OpRestore && c.Op != OpForget
}

// Encode returns the body of the change's topology record.
func (c *Change[L]) Encode() ([]byte, error) {
	out := *c
	for _, step := range c.Batch {
		encoded, err := step.Encode()
		if err != nil {
			return nil, err
		}
		out.Steps = append(out.Steps, encoded)
	}
	moveArgs := func(args *table.Table) {
		out.Args = table.Append(nil, *args)
		*args = nil
	}
	switch {
	case c.Exchange != nil:
		out.Exchange = new(ToStored(*c.Exchange))
		moveArgs(&out.Exchange.Args)
	case c.Queue != nil:
		out.Queue = new(*c.Queue)
		moveArgs(&out.Queue.Args)
	case c.Op == OpPutPolicy:
		out.Args = table.Append(nil, c.Policy.compiled.Definition)
	case c.Binding != nil:
		out.Binding = new(*c.Binding)
		moveArgs(&out.Binding.Args)
	}
	return json.Marshal(&out)
}

// Decode parses the body of a topology record. The steps of a batch stay encoded.
func Decode[L any](record []byte) (*Change[L], error) {
	c := new(Change[L])
	err := json.Unmarshal(record, c)
	if err != nil {
		return nil, fmt.Errorf("topology record: %w", err)
	}
	if err := c.complete(); err != nil {
		return nil, err
	}
	return c, nil
}

// complete validates an unmarshalled record, and decodes its arguments.
func (c *Change[L]) complete() (err error) {
	var args table.Table
	if len(c.Args) > 0 {
		args, err = table.Decode(c.Args)
		if err != nil {
			return fmt.Errorf("topology record: arguments: %w", err)
		}
	}
	switch {
	case c.Exchange != nil:
		c.Exchange.Args = args
		*c.Exchange = FromStored(*c.Exchange)
	case c.Queue != nil:
		c.Queue.Args = args
	case c.Binding != nil:
		c.Binding.Args = args
	case (c.Op == OpPutPolicy || c.Op == OpDeletePolicy) && c.Policy == nil:
		return fmt.Errorf("topology record '%s' without a policy", c.Op)
	case c.Op == OpPutPolicy:
		p := c.Policy
		p.compiled, err = policy.Restore(p.Name, p.Pattern, args, p.Priority, p.ApplyTo, p.Operator, p.RabbitMQ && !p.Native)
		if err != nil {
			return fmt.Errorf("topology record: policy '%s': %w", p.Name, err)
		}
	case c.Op == OpVHostMeta && c.Meta == nil,
		(c.Op == OpPutParameter || c.Op == OpDeleteParameter) && c.Parameter == nil,
		c.Op == OpExtendTopic && c.Topic == nil,
		(c.Op == OpKeep || c.Op == OpRestore || c.Op == OpForget) && c.Deletion == nil,
		slices.Contains(c.ACLs, nil):
		return fmt.Errorf("topology record '%s' without its content", c.Op)
	}
	return nil
}
