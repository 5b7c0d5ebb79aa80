package main

import (
	"encoding/json"
	"io"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) shovelVerbs() []*cobra.Command {
	set := x.verb("set-shovel NAME DEFINITION", "Create or replace a shovel from a JSON object, or from standard input for -",
		x.setLink(linkdef.ComponentShovel, "shovel"))
	set.Example = `  firemq ctl set-shovel move '{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}'`
	return []*cobra.Command{
		set,
		x.verb("restart-shovel SHOVEL", "Reconnect a shovel", func(a []string) error {
			return x.change("DELETE", api.Path("shovels", "vhost", x.vhost, a[0], "restart"), nil, "shovel %s restarted", printable(a[0]))
		}),
		x.verb("delete-shovel SHOVEL", "Stop and delete a shovel", func(a []string) error {
			return x.change("DELETE", api.Path("shovels", "vhost", x.vhost, a[0]), nil, "shovel %s deleted", printable(a[0]))
		}),
	}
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
		return x.change("PUT", api.Path("parameters", component, x.vhost, a[0]), map[string]any{"value": value}, "%s %s set", noun, printable(a[0]))
	}
}
