package ctl

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/misspelt"
)

// synonyms has the commands for names that users try, and that resemble no command or the wrong one.
var synonyms = map[string]string{
	"undo":            "trash restore",
	"restore":         "trash restore",
	"status":          "overview",
	"health":          "diagnose",
	"create-queue":    "declare-queue",
	"create-exchange": "declare-exchange",
	"clear-policy":    "delete-policy",
	"purge-queue":     "purge", // the more similar purge-queues would read the name as a pattern
}

// refuseUnknownVerb is noArgs for ctl itself, with further suggestions.
func refuseUnknownVerb(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		if meant, ok := meantVerb(c, args[0]); ok {
			return usagef("unknown command %q: did you mean %s? see %s --help", args[0], meant, c.CommandPath())
		}
	}
	return noArgs(c, args)
}

// SuggestVerbs makes parent suggest the verb of ctl that a user has typed without "ctl". A misspelt verb
// gets no suggestion there, because it can be a misspelt command of parent too.
func SuggestVerbs(parent, ctl *cobra.Command) {
	parent.Args = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		meant, ok := synonyms[args[0]]
		if slices.ContainsFunc(ctl.Commands(), func(verb *cobra.Command) bool { return verb.Name() == args[0] }) {
			meant, ok = args[0], true
		}
		if !ok {
			return noArgs(c, args)
		}
		return usagef("unknown command %q: did you mean ctl %s? see %s --help", args[0], meant, c.CommandPath())
	}
}

func meantVerb(root *cobra.Command, typed string) (string, bool) {
	typed = strings.ReplaceAll(typed, "_", "-") // as in rabbitmqctl
	if meant, ok := synonyms[typed]; ok {
		return meant, true
	}
	var verbs []string
	for _, c := range root.Commands() {
		verbs = append(verbs, c.Name())
	}
	if meant, ok := misspelt.Meant(typed, verbs); ok {
		return meant, true
	}
	kind := strings.TrimPrefix(strings.TrimPrefix(typed, "list-"), "show-")
	if singular, ok := strings.CutSuffix(kind, "policy"); ok {
		kind = singular + "policies"
	}
	kind, ok := misspelt.Meant(kind, listNames)
	return "list " + kind, ok
}
