package catalog

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// PolicyDef is a policy or an operator policy of a vhost.
type PolicyDef struct {
	VHost    string
	Operator bool
	*policy.Policy
}

// Governing says which policies apply to a queue or exchange; nil for none.
type Governing struct {
	User, Operator *policy.Policy
	Definition     table.Table // the two merged
}

// PolicyChange is a policy without its definition, or the name of a deleted one.
type PolicyChange struct {
	Name     string `json:"name"`
	Operator bool   `json:"operator,omitempty"`
	Pattern  string `json:"pattern,omitempty"`
	ApplyTo  string `json:"apply_to,omitempty"`
	Priority int64  `json:"priority,omitempty"`
	RabbitMQ bool   `json:"rabbitmq,omitempty"` // see policy.FromRabbitMQ
	// Native cancels RabbitMQ. An earlier release then accepts the keys that it does not know, and can
	// replay the record while the directory still has its format.
	Native bool `json:"native,omitempty"`

	compiled *policy.Policy // nil for a deletion
}

// PutPolicy returns the content of an OpPutPolicy change.
func PutPolicy(d PolicyDef) *PolicyChange {
	native := d.NeedsFormat11() || d.NeedsFormat13() || d.LimitsDeliveries()
	return &PolicyChange{
		Name: d.Name, Operator: d.Operator, Pattern: d.Pattern, ApplyTo: d.ApplyTo, Priority: d.Priority,
		RabbitMQ: d.RabbitMQSemantics() || native, Native: native, compiled: d.Policy,
	}
}

// Affects reports whether the change can alter the policies of an object. It tests only the
// changed pattern: a policy that neither matches nor applied before has no influence.
func (c *PolicyChange) Affects(g *Governing, t policy.Target, name string, extensions bool) bool {
	applied := g.User
	if c.Operator {
		applied = g.Operator
	}
	undecided := g.User == nil && g.Operator == nil && len(g.Definition) > 0 // a pattern timed out
	if undecided || applied != nil && applied.Name == c.Name {
		return true
	}
	if c.compiled == nil {
		return false
	}
	match, timeout := policy.Select([]*policy.Policy{c.compiled}, t, name, extensions)
	return match != nil || timeout != nil
}

// Policies has the policies of one vhost. The slices are never changed in place.
type Policies struct {
	User, Operator []*policy.Policy
}

func (p *Policies) list(operator bool) *[]*policy.Policy {
	if operator {
		return &p.Operator
	}
	return &p.User
}

// Apply adds, replaces or deletes a policy.
func (p *Policies) Apply(c *PolicyChange) (changed bool) {
	list := p.list(c.Operator)
	before := len(*list)
	*list = slices.DeleteFunc(slices.Clone(*list), func(old *policy.Policy) bool { return old.Name == c.Name })
	if c.compiled == nil {
		return len(*list) < before
	}
	*list = append(*list, c.compiled)
	return true
}

// Find returns a policy, or nil.
func (p *Policies) Find(name string, operator bool) *policy.Policy {
	for _, found := range *p.list(operator) {
		if found.Name == name {
			return found
		}
	}
	return nil
}

// AppendDefs appends all policies, and then all operator policies.
func (p *Policies) AppendDefs(defs []PolicyDef, vhost string) []PolicyDef {
	for _, operator := range []bool{false, true} {
		for _, each := range *p.list(operator) {
			defs = append(defs, PolicyDef{vhost, operator, each})
		}
	}
	return defs
}

// Select returns the policies that apply to an object. An error means that a pattern has timed out.
// The caller must still use the result.
func (p *Policies) Select(t policy.Target, name string, extensions bool) (Governing, error) {
	if len(p.User) == 0 && len(p.Operator) == 0 {
		return Governing{}, nil
	}
	user, userErr := policy.Select(p.User, t, name, extensions)
	operator, operatorErr := policy.Select(p.Operator, t, name, extensions)
	if err := cmp.Or(userErr, operatorErr); err != nil {
		// Another policy, or the default delivery limit, might drop messages that this policy
		// keeps.
		return Governing{Definition: table.Table{{Name: "delivery-limit", Value: table.IntValue(-1)}}}, err
	}
	return Governing{user, operator, policy.Effective(user, operator)}, nil
}
