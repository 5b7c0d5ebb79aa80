package main

import (
	"encoding/json"
	"io"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) shovelVerbs() []*cobra.Command {
	set := x.verb("set-shovel NAME DEFINITION", "Create or replace a shovel from a JSON object, or from standard input for -", func(a []string) (err error) {
		value := json.RawMessage(a[1])
		if a[1] == "-" {
			if value, err = io.ReadAll(x.t.in); err != nil {
				return err
			}
		}
		if !json.Valid(value) {
			return usagef("DEFINITION is not JSON: see %s --help", x.c.CommandPath())
		}
		return x.change("PUT", api.Path("parameters", "shovel", x.vhost, a[0]), map[string]any{"value": value}, "shovel %s set", printable(a[0]))
	})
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
