package ctl

import (
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/mgmt/api"
)

// erasing adds --permanent to a verb whose operation takes ops.Erasure.
func (x *ctl) erasing(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&x.permanent, "permanent", false, "bypass the trash, so that this cannot be undone")
	return c
}

// noteUndo adds up the responses of a verb. Several requests to one queue yield one step, which
// selects by time.
func (x *ctl) noteUndo(header http.Header) {
	u := console.UndoOf(header)
	if u == nil {
		return
	}
	if x.undo == nil {
		x.undo = u
		return
	}
	x.undo.Possible = x.undo.Possible || u.Possible
	x.undo.Omitted = max(x.undo.Omitted, u.Omitted)
	for _, limit := range u.Limits {
		if !slices.Contains(x.undo.Limits, limit) {
			x.undo.Limits = append(x.undo.Limits, limit)
		}
	}
	for _, step := range u.Steps {
		i := slices.IndexFunc(x.undo.Steps, func(earlier api.UndoStep) bool {
			earlier.Since, earlier.Until = step.Since, step.Until
			return earlier == step
		})
		if i < 0 {
			x.undo.Steps = append(x.undo.Steps, step)
		} else {
			x.undo.Steps[i].Until = step.Until
		}
	}
}

// printUndo writes to standard error, because scripts compare standard output.
func (x *ctl) printUndo() {
	switch {
	case x.undo == nil:
	case x.undo.Keep == 0, x.c.Name() == "delete-retained": // no trash applies, so a script's output stays as released
		console.PrintUndo(console.IfTerminal(x.t.err), x.undo)
	default:
		console.PrintUndo(x.t.err, x.undo, x.brokerFlags()...)
	}
}

// brokerFlags repeats the command line's choice of a broker, without the password. The same ID can
// exist in the trash of the default broker.
func (x *ctl) brokerFlags() (words []string) {
	for _, name := range []string{"data", "url", "user", "ca-file", "cert-file", "key-file"} {
		f := x.c.Flag(name)
		value := f.Value.String()
		inherited := slices.ContainsFunc(f.Annotations[cli.EnvAnnotation], func(variable string) bool {
			fromEnv, _ := x.t.env(variable)
			return fromEnv == value
		})
		if name == "url" {
			value = baseURL(x.base)
		}
		if f.Changed && !inherited {
			words = append(words, "--"+name, value)
		}
	}
	if x.tls.Insecure {
		words = append(words, "--insecure")
	}
	return words
}
