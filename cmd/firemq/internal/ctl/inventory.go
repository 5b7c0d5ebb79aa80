package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) inventoryVerb() *cobra.Command {
	var exchange string
	c := x.verb("inventory [QUEUE]", "Count the messages of a vhost, queue or exchange in every state", func(a []string) error {
		ofExchange := x.c.Flags().Changed("exchange")
		switch {
		case ofExchange && len(a) > 0:
			return usagef("specify either a queue or --exchange")
		case ofExchange:
			name := exchangePath(exchange)
			return x.inventory(api.Path("inventory", x.vhost, "exchanges", name), api.Path("exchanges", x.vhost, name))
		case len(a) > 0:
			return x.inventory(api.Path("inventory", x.vhost, "queues", a[0]), api.Path("queues", x.vhost, a[0]))
		}
		return x.inventory(api.Path("inventory", x.vhost), api.Path("exchanges", x.vhost))
	})
	c.Flags().StringVar(&exchange, "exchange", "", "count the delayed messages that this `exchange` holds")
	return c
}

// inventory prints the contents at path. Every release serves objectPath, so it tells a missing object
// from an older broker.
func (x *ctl) inventory(path, objectPath string) error {
	var contents api.Contents
	decoded, err := x.fetch("GET", path, nil, &contents)
	if mayLackRoute(err) {
		_, err = x.call("GET", objectPath+"?columns=name", nil)
		return cmp.Or(err, errors.New("this broker has no inventory: upgrade it, or see firemq ctl list queues"))
	}
	if !decoded {
		return err
	}
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TYPE\tNAME\tMESSAGES\tSTATES")
	for _, o := range append(contents.Objects, contents) {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", o.Type, printable(o.Name), o.Total, o.Summary)
	}
	return w.Flush()
}
