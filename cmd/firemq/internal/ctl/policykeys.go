package ctl

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/internal/queuekey"
)

// policyKeys returns the keys that a policy or an operator policy accepts, sorted by name.
func policyKeys(operator bool) []*queuekey.Key {
	keys := queuekey.Where(func(k *queuekey.Key) bool { return k.InPolicy(operator) })
	slices.SortFunc(keys, func(a, b *queuekey.Key) int { return strings.Compare(a.Name, b.Name) })
	return keys
}

// describePolicyKeys omits the keys that are accepted only for compatibility and have no effect.
func describePolicyKeys(operator bool) string {
	var b strings.Builder
	for _, k := range policyKeys(operator) {
		if k.Ignored == "" {
			fmt.Fprintf(&b, "\n  %-30s %s", k.Name, k.Help)
		}
	}
	return b.String()
}

// explainPolicyKeys adds a fix for each unknown key to the broker's refusal. The broker decides
// first, because it can be a later release with more keys.
func explainPolicyKeys(err error, definition map[string]any, operator bool) error {
	if apiclient.Status(err) != http.StatusBadRequest {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(definition)) {
		if !queuekey.Named(name).InPolicy(operator) {
			err = fmt.Errorf("%w; %s", err, policyKeyFix(name, operator))
		}
	}
	return err
}

func policyKeyFix(name string, operator bool) string {
	bare := strings.TrimPrefix(name, "x-")
	switch k := queuekey.Named(bare); {
	case k.InPolicy(operator):
	case k.InPolicy(false):
		return "an operator policy cannot set " + bare + ": use set-policy"
	case k.ArgumentName() != "":
		return "a policy cannot set " + bare + ": declare the queue with the argument " + k.ArgumentName()
	}
	var names []string
	for _, k := range policyKeys(operator) {
		names = append(names, k.Name)
	}
	if meant, ok := misspelt.Meant(strings.ReplaceAll(bare, "_", "-"), names); ok {
		return fmt.Sprintf("unknown key %q: did you mean %s?", name, meant)
	}
	return fmt.Sprintf("unknown key %q: --help lists the keys", name)
}
