package definitions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/route"
)

// The API, exports and definitions.json share the types of package api and these conversions.

// The values of "firemq_semantics"; see policy.FromRabbitMQ.
const (
	rabbitMQSemantics = "rabbitmq"
	fireMQSemantics   = "firemq"
)

func convert[S, T any](items []S, f func(S) T) []T {
	out := make([]T, len(items))
	for i := range items {
		out[i] = f(items[i])
	}
	return out
}

func limitsOf(l map[string]int) map[string]int {
	if l == nil {
		return map[string]int{}
	}
	return l
}

// UserOf returns the JSON form of a user, without its SCRAM credentials.
func UserOf(u *auth.User) api.User {
	return api.User{Name: u.Name, PasswordHash: u.Hash, HashingAlgorithm: string(u.Algorithm), Tags: orEmpty(u.Tags), Limits: limitsOf(u.Limits)}
}

// MetadataOf returns the JSON form of a vhost's metadata.
func MetadataOf(m broker.VHostMeta) api.VHostMetadata {
	return api.VHostMetadata{Description: m.Description, Tags: orEmpty(m.Tags), DefaultQueueType: cmp.Or(m.DefaultQueueType, "classic"), Protected: m.Protected}
}

// Globals returns the global parameters, sorted by name.
func Globals(m map[string]json.RawMessage) []api.GlobalParameter {
	return convert(slices.Sorted(maps.Keys(m)), func(name string) api.GlobalParameter {
		return api.GlobalParameter{Name: name, Value: m[name]}
	})
}

func exchangeOf(vhost string, x broker.Exchange) api.ExchangeDefinition {
	return api.ExchangeDefinition{Name: x.Name, VHost: vhost, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: arguments(x.Args)}
}

func bindingOf(r *route.Binding) api.BindingDefinition {
	to := "queue"
	if r.ToExchange {
		to = "exchange"
	}
	return api.BindingDefinition{Source: r.Source, VHost: r.VHost, Destination: r.Dest, DestinationType: to, RoutingKey: r.Key, Arguments: arguments(r.Args)}
}

// Policies returns the policies or the operator policies of the vhosts, sorted by vhost and name.
func Policies(all []broker.PolicyDef, vhosts []string, operator bool) []api.Policy {
	items := []api.Policy{}
	for _, p := range all {
		if p.Operator == operator && slices.Contains(vhosts, p.VHost) {
			items = append(items, api.Policy{
				VHost: p.VHost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: arguments(p.Definition), Priority: p.Priority,
			})
			if p.RabbitMQSemantics() {
				items[len(items)-1].Semantics = rabbitMQSemantics
			}
		}
	}
	slices.SortFunc(items, func(a, b api.Policy) int { return compare(a.VHost, b.VHost, a.Name, b.Name) })
	return items
}

// Parameters returns the runtime parameters of one component, or for "" of all except "policy".
func Parameters(policies []broker.PolicyDef, limits func(vhost string) broker.Limits, vhosts []string, component string) []api.Parameter {
	items := []api.Parameter{}
	if c := cmp.Or(component, operatorPolicy); c == operatorPolicy || c == "policy" {
		for _, p := range Policies(policies, vhosts, c == operatorPolicy) {
			value := jsonobject.Encode(rule{p.Pattern, p.ApplyTo, p.Definition, json.Number(fmt.Sprint(p.Priority))})
			items = append(items, api.Parameter{VHost: p.VHost, Component: c, Name: p.Name, Value: value, Semantics: p.Semantics})
		}
	}
	for _, v := range vhosts {
		if l := limits(v); len(l) > 0 && (component == "" || component == vhostLimits) {
			items = append(items, api.Parameter{VHost: v, Component: vhostLimits, Name: "limits", Value: jsonobject.Encode(l)})
		}
	}
	return items
}
