package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
)

// federation reports the links that cannot forward messages, and the policies that lack an upstream.
func (d *doctor) federation(links Links, vhosts []string) {
	for _, l := range links.FederationLinks() {
		if !slices.Contains(vhosts, l.VHost) {
			continue
		}
		if l.RefusedMessage != nil {
			d.refusedMessage(l.RefusedMessage, api.Finding{
				Code: "federation-message-refused", Kind: l.Type, VHost: l.VHost, Name: cmp.Or(l.Exchange, l.Queue),
				Summary: fmt.Sprintf("The federation link from upstream '%s' is blocked at one message.", l.Upstream),
			})
		}
		if l.Error != "" {
			d.find(api.Finding{
				Code: "federation-link-failing", Kind: l.Type, VHost: l.VHost, Name: cmp.Or(l.Exchange, l.Queue),
				Summary: fmt.Sprintf("The federation link from upstream '%s' cannot forward messages.", l.Upstream),
				Cause:   capital(strings.TrimSuffix(l.Error, ".")) + ".",
				Action:  "Remove the cause or correct the upstream's definition. The link retries automatically.",
			})
		}
	}
	for _, m := range links.MissingUpstreams() {
		if !slices.Contains(vhosts, m.VHost) {
			continue
		}
		cause := fmt.Sprintf("Its %s '%s' matches no upstream in the vhost.", m.Key, m.Value)
		create := setUpstream.in(m.VHost).needs("NAME") // a pattern or a set does not name one
		if m.Key == "federation-upstream" {
			create = setUpstream.in(m.VHost, m.Value)
		}
		if m.Upstream != "" {
			create = setUpstream.in(m.VHost, m.Upstream)
			cause = fmt.Sprintf("Its upstream set '%s' lists the upstream '%s', which does not exist.", m.Value, m.Upstream)
		}
		d.find(api.Finding{
			Code: "federation-upstream-missing", Kind: "policy", VHost: m.VHost, Name: m.Policy,
			Summary: "The policy federates from an upstream that is not defined.",
			Cause:   cause,
			Action:  `Create the upstream with "%s", or correct the policy or its upstream set.`,
		}, create.needs("DEFINITION"), policiesPage)
	}
}

// abandonedLinkQueue reports whether a queue collects messages for a downstream that is not connected.
func abandonedLinkQueue(v *broker.QueueView) bool {
	purpose, _ := v.Args.Get(policy.InternalPurpose)
	return purpose.Str == "federation" && v.QueueCounts.Consumers == 0
}
