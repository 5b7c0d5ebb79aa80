package policy

import (
	"strings"

	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// The policy keys that select the upstreams of a federated exchange or queue.
const (
	FederationUpstream = "federation-upstream"
	FederationSet      = "federation-upstream-set"
	FederationPattern  = "federation-upstream-pattern"
)

// InternalPurpose is the argument that marks the queue of a federation link on its upstream.
const InternalPurpose = "x-internal-purpose"

func isFederationKey(key string) bool { return queuekey.Named(key).Feature == queuekey.Federation }

// Federation returns the federation key of a policy definition and its value. key is empty if the
// definition has none.
func Federation(definition table.Table) (key, value string) {
	for _, f := range definition {
		if isFederationKey(f.Name) && f.Value.Kind == table.String {
			return f.Name, f.Value.Str
		}
	}
	return "", ""
}

// checkFederation is not applied to stored policies, because earlier releases imported these keys
// with any value.
func checkFederation(definition table.Table) error {
	var keys []string
	for _, f := range definition {
		if !isFederationKey(f.Name) {
			continue
		}
		keys = append(keys, f.Name)
		if complaint := checkPolicyValue(queuekey.Named(f.Name), f.Value); complaint != "" {
			return &Invalid{Text: complaint}
		}
		if f.Name != FederationPattern {
			continue
		}
		_, err := pattern.Compile(f.Value.Str)
		if err != nil {
			return &Invalid{Text: FederationPattern + " is not a valid regular expression: " + invalidPattern(err)}
		}
	}
	if len(keys) > 1 {
		return &Invalid{Text: "cannot specify " + strings.Join(keys, " and ") + " together"}
	}
	return nil
}
