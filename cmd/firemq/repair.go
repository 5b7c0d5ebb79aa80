package main

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

func newRepair(t terminal) *cobra.Command {
	var data string
	var assign []string
	var o server.RepairOptions
	c := &cobra.Command{
		Use:   "repair",
		Short: "Repair a data directory that the broker refuses to open",
		Long: `Repair rebuilds the definitions of a stopped broker so that they match its journal. Run it as
the user that runs the broker.

Messages whose queue is not defined anywhere are restored to queues named queue-ID in the vhost
lost+found. Use --assign to choose other names; "firemq doctor --data" lists the ids. Messages are
deleted only with --discard-unknown. An unusable definitions.json is kept as
definitions.json.replaced.`,
		Example: `  firemq repair --data /var/lib/firemq --dry-run
  firemq repair --data /var/lib/firemq --assign 7=/:orders`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if data == "" {
				return usagef("--data is required: see %s --help", c.CommandPath())
			}
			if o.Assign, err = parseAssignments(assign); err != nil {
				return err
			}
			damaged := false
			o.OnDamage = func(d server.Damage) {
				damaged = true
				printDamage(t, d)
			}
			steps, err := server.Repair(data, o)
			if err != nil {
				return err
			}
			for _, step := range steps {
				fmt.Fprintln(t.out, printable(step))
			}
			switch {
			case len(steps) == 0:
				fmt.Fprintln(t.out, "The definitions match the journal. Nothing was changed.")
			case o.DryRun:
				fmt.Fprintln(t.out, "Dry run. Nothing was changed.")
			default:
				fmt.Fprintln(t.out, "Repaired.")
			}
			if damaged {
				fmt.Fprintln(t.out, "Repair cannot recover damaged or missing records. The broker skips them. "+
					"Restore a backup or republish their messages.")
			}
			return nil
		},
	}
	f := c.Flags()
	f.StringVar(&data, "data", "", "data `directory` of a stopped broker")
	f.StringArrayVar(&assign, "assign", nil, "name an unknown queue, as `ID=VHOST:QUEUE`; repeatable")
	f.BoolVar(&o.DiscardUnknown, "discard-unknown", false, "delete unknown queues that --assign does not name")
	f.BoolVar(&o.DryRun, "dry-run", false, "print the steps without changing anything")
	return c
}

func parseAssignments(values []string) (map[uint64]server.QueueName, error) {
	const maxName = 255 // bytes of an AMQP short string
	names := map[uint64]server.QueueName{}
	for _, v := range values {
		number, target, _ := strings.Cut(v, "=")
		vhost, name, _ := strings.Cut(target, ":")
		id, err := strconv.ParseUint(number, 10, 64)
		if err != nil || vhost == "" || name == "" || max(len(vhost), len(name)) > maxName || !utf8.ValidString(v) {
			return nil, usagef("invalid --assign %q: use ID=VHOST:QUEUE, for example 7=/:orders", v)
		}
		if _, duplicate := names[id]; duplicate {
			return nil, usagef("invalid --assign %q: queue id %d is assigned twice", v, id)
		}
		names[id] = server.QueueName{VHost: vhost, Name: name}
	}
	return names, nil
}

func printDamage(t terminal, d server.Damage) {
	fmt.Fprintf(t.out, "DAMAGE %s offset %d, %d bytes: %s\n", d.File, d.Offset, d.Bytes, printable(d.Reason))
}
