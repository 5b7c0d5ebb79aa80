package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/ops"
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
			return x.inventory(ops.GetExchangeInventory.At(x.vhost, name), ops.GetExchange.At(x.vhost, name))
		case len(a) > 0:
			return x.inventory(ops.GetQueueInventory.At(x.vhost, a[0]), ops.GetQueue.At(x.vhost, a[0]))
		}
		return x.inventory(ops.GetVHostInventory.At(x.vhost), ops.ListVHostExchanges.At(x.vhost))
	})
	c.Flags().StringVar(&exchange, "exchange", "", "count the delayed messages that this `exchange` holds")
	return c
}

// inventory prints the contents of an object. Every release serves object, so it tells a missing object
// from an older broker.
func (x *ctl) inventory(call, object ops.Call) error {
	var contents api.Contents
	decoded, err := x.fetch(call, &contents)
	if mayLackRoute(err) {
		_, err = x.call(object.Columns("name"))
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
