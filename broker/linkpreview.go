package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/linkdef"
)

// FederationChange describes the federated exchanges of a vhost after an action.
type FederationChange struct {
	VHost      string
	Exchanges  []Federated
	Parameters []Parameter     // a later entry replaces an earlier one
	Endangered map[string]bool // the exchanges whose backlog matters even if their links remain
}

// LinkBacklog counts the messages that wait on an upstream for a federated exchange.
type LinkBacklog struct {
	Exchange, Upstream string
	Messages           int
	Unknown            bool // the upstream cannot be asked
	Deleted            bool // the action removes the link, which deletes its queue
}

// AddParameterDeletion adds the effects of deleting the parameter of a link. No lock is held.
func (r *Review) AddParameterDeletion(b *Broker, p Parameter) {
	if r != nil {
		r.Predicted = true
		r.addStranded(b, p.VHost, routeChange{deletedParameter: p})
	}
}

// addLinks adds the backlogs of the links that the action removes, or whose messages it endangers.
// A federated queue has none, because its messages stay in the upstream's own queue.
func (o *outlook) addLinks(r *Review) {
	b, c := o.b, o.change
	exchanges := slices.DeleteFunc(b.Federated(), func(x Federated) bool { return x.VHost != o.vhost || x.IsQueue() })
	if len(exchanges) == 0 || b.opt.LinkBacklogs == nil {
		return
	}
	future := FederationChange{VHost: o.vhost, Endangered: map[string]bool{}}
	future.Parameters = slices.DeleteFunc(slices.Concat(b.Parameters(), c.parameters), func(p Parameter) bool {
		return p.VHost != o.vhost || p.Component == c.deletedParameter.Component && p.Name == c.deletedParameter.Name
	})
	for _, x := range exchanges {
		if c.policies != nil {
			p := c.policies.governing(b, policy.Exchanges, x.Name).User
			if !federates(p) {
				continue
			}
			x = x.under(p)
		}
		if x.Name != c.exchange && !c.endsVHost {
			future.Exchanges = append(future.Exchanges, x)
			future.Endangered[x.Name] = o.Endangers(x.Name)
		}
	}
	for _, link := range b.opt.LinkBacklogs(future) {
		e := Effect{Object: Object{Kind: inventory.FederationLink, VHost: o.vhost, Name: link.Exchange}}
		switch {
		case link.Unknown:
			e.Uncounted = true
			e.Note("Upstream '%s' cannot be asked for the link's backlog.", link.Upstream)
		case link.Messages == 0:
			continue
		case link.Deleted:
			e.Lost[inventory.InTransit] = link.Messages
			e.Note("Its queue on upstream '%s' is deleted.", link.Upstream)
		case !o.ReachesQueue(link.Exchange):
			e.Lost[inventory.InTransit] = link.Messages
			e.Note("No queue remains for its backlog on upstream '%s'.", link.Upstream)
		default:
			e.AtRisk = link.Messages
			e.Note("The destinations change for %s on upstream '%s'.", inventory.Messages(link.Messages), link.Upstream)
		}
		r.Add(e)
	}
}

// addShovels adds the shovels from an exchange that the action stops or replaces. Their backlog is in
// an exclusive queue, which no other connection can inspect.
func (o *outlook) addShovels(r *Review) {
	changed := map[string]Parameter{} // by name; a deleted one has no value
	for _, p := range slices.Concat(o.change.parameters, []Parameter{o.change.deletedParameter}) {
		if p.VHost == o.vhost && p.Component == linkdef.ComponentShovel {
			changed[p.Name] = p
		}
	}
	for _, p := range o.b.Parameters() {
		next, named := changed[p.Name]
		stops := o.change.endsVHost || named && (next.Value != p.Value || next.Owner != p.Owner)
		if !stops || p.VHost != o.vhost || p.Component != linkdef.ComponentShovel {
			continue
		}
		shovel, err := linkdef.ParseShovel([]byte(p.Value))
		if err == nil && shovel.Source.Exchange != nil {
			e := Effect{Object: Object{Kind: inventory.Shovel, VHost: p.VHost, Name: p.Name}, Uncounted: true}
			e.Note("Its temporary queue on the source is deleted.")
			r.Add(e)
		}
	}
}
