package catalog

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/route"
)

// Deletion is the content of OpKeep. OpRestore uses only ID, and OpForget also Kept and Empty.
type Deletion struct {
	ID        uint64         `json:"id"` // of its entries in the trash
	Kind      inventory.Kind `json:"kind,omitempty"`
	Name      string         `json:"name,omitempty"`
	At        int64          `json:"at,omitempty"` // Unix ms
	By        string         `json:"by,omitempty"`
	Automatic bool           `json:"automatic,omitempty"`
	Empty     bool           `json:"empty,omitempty"`    // a queue, stream or topic without messages
	Exchange  bool           `json:"exchange,omitempty"` // the exchange Name is deleted too
	Kept      []uint64       `json:"kept,omitempty"`     // the queues whose contents stay stored

	// Small and Brief only order the evictions, so earlier releases can ignore them.
	Small bool `json:"small,omitempty"` // its messages take little space
	Brief bool `json:"brief,omitempty"` // its queues were declared shortly before
}

// Deleted is a queue, stream, topic or vhost in the trash.
type Deleted struct {
	Deletion
	VHost  string `json:"vhost"`
	Within uint64 `json:"within,omitempty"` // the ID of the later deletion of its vhost
	// Restored means that the deletion was undone or emptied, and that only messages remain.
	Restored bool          `json:"restored,omitempty"`
	Defs     *Declarations `json:"definitions,omitempty"`
}

// Declarations are the definitions that one deletion has removed. They are immutable once shared.
type Declarations struct {
	VHost     string
	Queues    []QueueDef
	Exchanges []Exchange
	Bindings  []route.Binding
	Topics    []topics.Def

	// Only a vhost has the remaining fields.
	Meta       *VHostMeta
	Limits     Limits
	ACLs       []*acl.ACL
	Policies   []*PolicyChange
	Parameters []Parameter
	Grants

	encoded []byte // replaces all fields but VHost; see IsEncoded
}

// Grants are the permissions of all users in one vhost.
type Grants struct {
	Permissions      []auth.Permission      `json:"permissions,omitempty"`
	TopicPermissions []auth.TopicPermission `json:"topic_permissions,omitempty"`
	Reviewed         []auth.Grant           `json:"reviewed_permissions,omitempty"`
}

// Changes returns the changes that declare d without its Grants. Policies precede the queues that they
// govern, and the state queue precedes the exchanges that store keys in it.
func Changes[L any](d *Declarations) (list []*Change[L]) {
	add := func(c Change[L]) {
		c.VHost = d.VHost
		list = append(list, &c)
	}
	if d.Meta != nil {
		add(Change[L]{Op: OpAddVHost})
		add(Change[L]{Op: OpVHostMeta, Meta: d.Meta})
	}
	if len(d.Limits) > 0 {
		add(Change[L]{Op: OpVHostLimits, Limits: d.Limits})
	}
	if len(d.ACLs) > 0 {
		add(Change[L]{Op: OpCreateACLs, ACLs: d.ACLs})
	}
	for _, p := range d.Policies {
		add(Change[L]{Op: OpPutPolicy, Policy: p})
	}
	for i := range d.Queues {
		add(Change[L]{Op: OpDeclareQueue, Queue: &d.Queues[i]})
	}
	for i := range d.Exchanges {
		add(Change[L]{Op: OpDeclareExchange, Exchange: &d.Exchanges[i]})
	}
	for i := range d.Topics {
		add(Change[L]{Op: OpExtendTopic, Topic: &d.Topics[i]})
	}
	for i := range d.Bindings {
		add(Change[L]{Op: OpBind, Binding: &d.Bindings[i]})
	}
	for i := range d.Parameters {
		add(Change[L]{Op: OpPutParameter, Parameter: &d.Parameters[i]})
	}
	return list
}

// storedDeclarations has the bodies of topology records, which keep the types of arguments.
type storedDeclarations[Step any] struct {
	Steps []Step `json:"steps"`
	Grants
}

// MarshalJSON implements json.Marshaler.
func (d *Declarations) MarshalJSON() ([]byte, error) {
	if d.IsEncoded() {
		return d.encoded, nil
	}
	stored := storedDeclarations[json.RawMessage]{Grants: d.Grants}
	for _, c := range Changes[struct{}](d) {
		step, err := c.Encode()
		if err != nil {
			return nil, err
		}
		stored.Steps = append(stored.Steps, step)
	}
	return json.Marshal(stored)
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *Declarations) UnmarshalJSON(p []byte) error {
	var stored storedDeclarations[*Change[struct{}]]
	if err := json.Unmarshal(p, &stored); err != nil {
		return fmt.Errorf("definitions of a deleted object: %w", err)
	}
	*d = Declarations{Grants: stored.Grants}
	for _, c := range stored.Steps {
		if c == nil {
			return errors.New("definitions of a deleted object: a step is null")
		}
		err := c.complete()
		if err == nil {
			err = d.add(c)
		}
		if err != nil {
			return fmt.Errorf("definitions of a deleted object: %w", err)
		}
	}
	return nil
}

// add is the inverse of Changes for one change.
func (d *Declarations) add(c *Change[struct{}]) error {
	d.VHost = c.VHost
	switch {
	case c.Queue != nil:
		d.Queues = append(d.Queues, *c.Queue)
	case c.Exchange != nil:
		d.Exchanges = append(d.Exchanges, *c.Exchange)
	case c.Binding != nil:
		d.Bindings = append(d.Bindings, *c.Binding)
	case c.Op == OpExtendTopic:
		d.Topics = append(d.Topics, *c.Topic)
	case c.Op == OpVHostMeta:
		d.Meta = c.Meta
	case c.Op == OpVHostLimits:
		d.Limits = c.Limits
	case c.Op == OpCreateACLs:
		d.ACLs = c.ACLs
	case c.Op == OpPutPolicy:
		d.Policies = append(d.Policies, c.Policy)
	case c.Op == OpPutParameter:
		d.Parameters = append(d.Parameters, *c.Parameter)
	case c.Op != OpAddVHost:
		return fmt.Errorf("the step '%s' declares nothing", c.Op)
	}
	return nil
}
