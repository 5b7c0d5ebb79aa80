package definitions

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
)

// policyDef is a policy.
type policyDef struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	rule
	Semantics string `json:"firemq_semantics,omitempty"`
}

// rule is what a policy and the value of an operator policy have in common.
type rule struct {
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Definition map[string]any `json:"definition"`
	Priority   json.Number    `json:"priority"`
}

const (
	operatorPolicy = "operator_policy"
	vhostLimits    = "vhost-limits"
)

// policies reads policies, operator policies and the limits of vhosts.
func (f *file) policies(s *broker.Snapshot) error {
	for _, p := range f.Policies {
		if err := addPolicy(s, p.VHost, p.Name, p.rule, false, p.Semantics == rabbitMQSemantics); err != nil {
			return err
		}
	}
	for _, p := range f.Parameters {
		switch p.Component {
		case operatorPolicy:
			var r rule
			if err := api.Decode(p.Value, &r); err != nil {
				return fmt.Errorf("operator policy '%s' in vhost '%s': %w", p.Name, p.VHost, err)
			}
			if err := addPolicy(s, p.VHost, p.Name, r, true, p.Semantics == rabbitMQSemantics); err != nil {
				return err
			}
		case linkdef.ComponentShovel, linkdef.ComponentUpstream, linkdef.ComponentUpstreamSet, kafkaquota.Component:
			value := string(jsonobject.Encode(p.Value)) // without the file's indentation
			s.Parameters = append(s.Parameters, broker.Parameter{VHost: p.VHost, Component: p.Component, Name: p.Name, Value: value, Owner: p.Owner})
		case vhostLimits:
			var l limits
			if err := json.Unmarshal(p.Value, &l); err != nil {
				return fmt.Errorf("limits of vhost '%s': %w", p.VHost, err)
			}
			if s.VHostLimits == nil {
				s.VHostLimits = make(map[string]broker.Limits)
			}
			s.VHostLimits[p.VHost] = broker.Limits(l)
		default:
			s.Warnings = append(s.Warnings, fmt.Sprintf("parameter '%s' of component '%s' in vhost '%s' was skipped: unknown component", p.Name, p.Component, p.VHost))
		}
	}
	return nil
}

// addPolicy leaves out what is only of use in a cluster or to a plugin, above all ha-*, with a warning; a
// policy of nothing else is left out as a whole. A policy with RabbitMQ semantics keeps all keys.
func addPolicy(s *broker.Snapshot, vhost, name string, r rule, operator, rabbitMQ bool) error {
	kind := "policy"
	if operator {
		kind = "operator policy"
	}
	known, out := splitKeys(r.Definition, operator)
	if rabbitMQ {
		known = r.Definition
	} else if len(out) > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("%s '%s' in vhost '%s': %s was skipped: not supported", kind, name, vhost, strings.Join(out, ", ")))
		if len(known) == 0 {
			return nil
		}
	}
	def, err := table.FromMap(known)
	if err != nil {
		return fmt.Errorf("%s '%s' in vhost '%s': %w", kind, name, vhost, err)
	}
	priority := int64(0)
	if r.Priority != "" {
		f, err := r.Priority.Float64()
		if err != nil {
			return fmt.Errorf("%s '%s' in vhost '%s': priority: %w", kind, name, vhost, err)
		}
		priority = int64(f)
	}
	if r.ApplyTo == "" {
		r.ApplyTo = "all"
	}
	p, err := policy.Restore(name, r.Pattern, def, priority, r.ApplyTo, operator, rabbitMQ)
	if err != nil {
		return fmt.Errorf("%s '%s' in vhost '%s': %w", kind, name, vhost, err)
	}
	s.Policies = append(s.Policies, broker.PolicyDef{VHost: vhost, Operator: operator, Policy: p})
	return nil
}

// splitKeys separates the supported keys of a policy definition from the names of the others.
func splitKeys(definition map[string]any, operator bool) (map[string]any, []string) {
	known := make(map[string]any, len(definition))
	var out []string
	for key, v := range definition {
		if policy.Known(key, operator) {
			known[key] = v
		} else {
			out = append(out, key)
		}
	}
	slices.Sort(out)
	return known, out
}
