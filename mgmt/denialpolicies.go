package mgmt

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/acl"
)

// routeKeys decide where messages go. That includes expires, because deleting a queue cuts its routes,
// and frees its name for a topic.
var routeKeys = []string{
	"dead-letter-exchange", "dead-letter-routing-key", "alternate-exchange", "delayed-routing", "expires",
	policy.FederationUpstream, policy.FederationSet, policy.FederationPattern,
}

// routeKey returns "" if the policy has none.
func routeKey(p *policy.Policy) string {
	for _, f := range p.Definition {
		if slices.Contains(routeKeys, f.Name) {
			return f.Name
		}
	}
	return ""
}

// runPolicyUpdate replaces the policy in the path with next, or deletes it if next is nil.
func (r *request) runPolicyUpdate(update *broker.PolicyUpdate, next *policy.Policy, operator bool) error {
	if vhost := r.vars["vhost"]; r.hasDeniedTopics(vhost) {
		r.s.checkingPolicy.Lock()
		defer r.s.checkingPolicy.Unlock()
		if risk := r.policyRisk(vhost, next, operator); risk != "" {
			return deniedAction(vhost, "change a policy that "+risk)
		}
	}
	e := update.Run(r.review)
	if e != nil {
		return refusal(e)
	}
	return nil
}

// policyRisk says how a change could bypass a Deny, or returns "". It assumes that every pattern can
// match every name.
func (r *request) policyRisk(vhost string, next *policy.Policy, operator bool) string {
	b := r.s.opt.Broker
	targets := func(p *policy.Policy) policy.Target { return p.Targets(b.Extensions()) }
	old := b.Policy(vhost, r.vars["name"], operator)
	for _, p := range []*policy.Policy{old, next} {
		switch {
		case p == nil:
		case routeKey(p) != "":
			return "has " + routeKey(p)
		case targets(p)&policy.Target(policy.Stream) != 0:
			return "can apply to streams"
		}
	}
	if old != nil && next != nil && old.Pattern == next.Pattern && old.Priority == next.Priority && targets(old) == targets(next) {
		return ""
	}
	// Only one policy applies to an object. Removing old can therefore add the routes of another one.
	// Adding next can cut them, which would make the copies of a topic behind them readable.
	acls := b.ACLs(vhost)
	mayCut := acls != nil && acls.Summarize(r.user.Name).Denied&(acl.Read.Set()|acl.Describe.Set()) == 0
	for _, other := range b.Policies() {
		if other.VHost != vhost || other.Operator != operator || routeKey(other.Policy) == "" {
			continue
		}
		overrides := func(p *policy.Policy) bool {
			return p != nil && p.Priority >= other.Priority && targets(p)&targets(other.Policy) != 0
		}
		if overrides(old) || overrides(next) && !mayCut {
			return fmt.Sprintf("can override the %s of policy '%s'", routeKey(other.Policy), other.Name)
		}
	}
	return ""
}
