package ctl

import (
	"encoding/json"
	"io"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
)

func (x *ctl) shovelVerbs() []*cobra.Command {
	set := x.verb("set-shovel NAME DEFINITION", "Create or replace a shovel from a JSON object, or from standard input for -",
		x.setLink(linkdef.ComponentShovel, "shovel"))
	set.Example = `  firemq ctl set-shovel move '{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}'`
	return []*cobra.Command{
		set,
		x.verb("restart-shovel SHOVEL", "Reconnect a shovel", func(a []string) error {
			return x.change(ops.RestartShovel.At(x.vhost, a[0]), "shovel %s restarted", printable(a[0]))
		}),
		x.setAsideVerb(),
		x.verb("delete-shovel SHOVEL", "Stop and delete a shovel", func(a []string) error {
			return x.change(ops.DeleteShovel.At(x.vhost, a[0]), "shovel %s deleted", printable(a[0]))
		}),
	}
}

func (x *ctl) setAsideVerb() *cobra.Command {
	var discard bool
	c := x.verb("set-aside ID", "Reject the message that blocks a shovel or federation link, so that its source dead-letters it",
		func(a []string) error {
			var response ops.SetAsideResult
			if err := x.api().Read(ops.SetMessageAside.With(ops.SetAside{Discard: discard}, a[0]), &response); err != nil {
				return err
			}
			return x.say("%s", printable(response.Result))
		})
	c.Long = c.Short + ".\n\nThe ID is in the column REFUSED of \"list shovels\" and \"list federation-links\", and in \"diagnose\"."
	c.Flags().BoolVar(&discard, "discard", false, "continue even if the source discards the message, or may do so")
	return c
}

// setLink returns the verb that stores NAME and DEFINITION as a parameter of a component.
func (x *ctl) setLink(component, noun string) func([]string) error {
	return func(a []string) (err error) {
		value := json.RawMessage(a[1])
		if a[1] == "-" {
			value, err = io.ReadAll(x.t.in)
			if err != nil {
				return err
			}
		}
		if !json.Valid(value) {
			return usagef("DEFINITION is not JSON: see %s --help", x.c.CommandPath())
		}
		return x.change(ops.PutParameter.With(ops.ParameterChange{Value: ops.Set[any](value)}, component, x.vhost, a[0]), "%s %s set", noun, printable(a[0]))
	}
}
