package ctl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/misspelt"
)

var exchangeArguments = []string{
	"alternate-exchange", "hash-header", "hash-property", "x-delayed-type", "x-delayed-routing", "x-cache-size", "x-cache-ttl",
}

// suggestArguments warns of the arguments that resemble a known one. Applications may store any others.
func (x *ctl) suggestArguments(given map[string]any, known []string) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		bare := strings.TrimPrefix(name, "x-")
		meant, similar := misspelt.Meant("x-"+bare, known)
		if !similar {
			meant, similar = misspelt.Meant(bare, known)
		}
		if similar && !slices.Contains(known, name) {
			fmt.Fprintf(x.t.err, "warning: the argument %s has no effect; did you mean %s?\n", printable(name), meant)
		}
	}
}
