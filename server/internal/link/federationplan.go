package link

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/linkdef"
)

// federationDefinition is the link from one upstream to one federated exchange or queue.
type federationDefinition struct {
	object      broker.Federated
	upstream    broker.Parameter
	options     linkdef.Options // with the overrides of an upstream set
	clusterName string          // of this broker
}

// linkKey identifies a federation link across changes of its settings.
type linkKey struct {
	objectKey
	upstream string
}

// objectKey is a federated object and the name of its counterpart on an upstream.
type objectKey struct {
	vhost, name, remoteName string
	isQueue                 bool
}

func (d federationDefinition) key() linkKey {
	remote := d.options.Exchange
	if d.object.IsQueue() {
		remote = d.options.Queue
	}
	return linkKey{objectKey{d.object.VHost, d.object.Name, cmp.Or(remote, d.object.Name), d.object.IsQueue()}, d.upstream.Name}
}

// MissingUpstreams lists the policies that have fewer links than they ask for.
func (m *Manager) MissingUpstreams() []linkdef.MissingUpstream { return m.current().missing }

// federationPlan is the links that the policies and parameters ask for.
type federationPlan struct {
	links    []federationDefinition
	byObject map[objectKey][]federationDefinition
	missing  []linkdef.MissingUpstream
}

// selection is an upstream with the options that a policy gives it.
type selection struct {
	upstream broker.Parameter
	options  linkdef.Options
}

func planFederation(h *Host, parameters []broker.Parameter) federationPlan {
	objects := h.Broker.Federated()
	if len(objects) == 0 {
		return federationPlan{}
	}
	clusterName := h.Broker.ClusterName()
	plan := planLinks(objects, parameters, clusterName)
	if len(plan.links) > 0 {
		pinClusterName(h.Broker, clusterName)
	}
	return plan
}

func planLinks(objects []broker.Federated, parameters []broker.Parameter, clusterName string) (plan federationPlan) {
	plan.byObject = map[objectKey][]federationDefinition{}
	selections := map[[2]string][]selection{} // by vhost and policy
	planned := map[linkKey]bool{}
	for _, object := range objects {
		selected, known := selections[[2]string{object.VHost, object.Policy}]
		if !known {
			selected = plan.selectUpstreams(object, parameters)
			selections[[2]string{object.VHost, object.Policy}] = selected
		}
		for _, s := range selected {
			d := federationDefinition{object, s.upstream, s.options, clusterName}
			key := d.key()
			if !planned[key] { // a set can list an upstream twice
				planned[key] = true
				plan.links = append(plan.links, d)
				plan.byObject[key.objectKey] = append(plan.byObject[key.objectKey], d)
			}
		}
	}
	slices.SortStableFunc(plan.missing, func(a, b linkdef.MissingUpstream) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Upstream, b.Upstream))
	})
	return plan
}

// pinClusterName stores a default cluster name, which would change with the host name or the
// cluster's members. The name is part of the queue in which an upstream keeps a link's messages.
func pinClusterName(b *broker.Broker, name string) {
	if b.Globals()["cluster_name"] == nil {
		value, _ := json.Marshal(name)
		b.SetGlobal("cluster_name", value)
	}
}

// selectUpstreams resolves the federation key of an object's policy.
func (p *federationPlan) selectUpstreams(object broker.Federated, parameters []broker.Parameter) (selected []selection) {
	upstreams := map[string]broker.Parameter{}
	var members []linkdef.Member
	for _, parameter := range parameters {
		switch {
		case parameter.VHost != object.VHost:
		case parameter.Component == linkdef.ComponentUpstream:
			upstreams[parameter.Name] = parameter
		case parameter.Component == linkdef.ComponentUpstreamSet && object.Key == policy.FederationSet && parameter.Name == object.Value:
			members, _ = linkdef.ParseUpstreamSet([]byte(parameter.Value))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(upstreams)) {
		if selects(object, name) {
			members = append(members, linkdef.Member{Upstream: name})
		}
	}
	missing := linkdef.MissingUpstream{VHost: object.VHost, Policy: object.Policy, Key: object.Key, Value: object.Value}
	if len(members) == 0 {
		p.missing = append(p.missing, missing)
	}
	for _, member := range members {
		parameter, ok := upstreams[member.Upstream]
		if !ok {
			missing.Upstream = member.Upstream
			p.missing = append(p.missing, missing)
			continue
		}
		s := selection{upstream: parameter}
		upstream, err := linkdef.ParseUpstream([]byte(parameter.Value), parameter.VHost)
		if err == nil { // otherwise the link reports the error
			s.options = member.Apply(upstream.Options)
		}
		selected = append(selected, s)
	}
	return selected
}

// selects reports whether a policy selects an upstream other than through a stored set.
func selects(object broker.Federated, upstream string) bool {
	switch object.Key {
	case policy.FederationUpstream:
		return upstream == object.Value
	case policy.FederationSet:
		return object.Value == linkdef.AllUpstreams
	}
	compiled, err := pattern.Compile(object.Value)
	return err == nil && compiled.MatchString(upstream)
}

// The causes with which a federation link is stopped when no link will use its queue on the upstream.
var (
	errRemoved = errors.New("the link was removed")
	errMoved   = errors.New("the link has a new cluster name or address")
)

// stopCause returns nil if a planned link continues with old's queue, perhaps under another
// upstream name.
func (p *federationPlan) stopCause(old federationDefinition) error {
	cause := errRemoved
	for _, d := range p.byObject[old.key().objectKey] {
		sameBroker := shareAddress(d.upstream, old.upstream)
		if sameBroker && d.clusterName == old.clusterName {
			return nil
		}
		if sameBroker || d.upstream.Name == old.upstream.Name {
			cause = errMoved
		}
	}
	return cause
}

func shareAddress(a, b broker.Parameter) bool {
	addresses := func(p broker.Parameter) (all []string) {
		upstream, err := linkdef.ParseUpstream([]byte(p.Value), p.VHost)
		if err != nil {
			return nil
		}
		for _, u := range upstream.URIs {
			all = append(all, u.Address()+"/"+u.VHost)
		}
		return all
	}
	others := addresses(b)
	return slices.ContainsFunc(addresses(a), func(address string) bool { return slices.Contains(others, address) })
}
