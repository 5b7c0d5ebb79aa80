package ctl

import (
	"cmp"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) blockedGroupsVerb() *cobra.Command {
	var query ops.GroupsQuery
	c := x.verb("blocked-groups QUEUE", "List the longest and the oldest message groups that wait for a slot", func(a []string) error {
		var groups api.MessageGroups
		if err := x.api().Read(ops.ListBlockedGroups.With(query, x.vhost, a[0]), &groups); err != nil {
			return err
		}
		if x.asJSON {
			return x.printJSON(groups)
		}
		w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "KEY\tREADY\tIN PROGRESS\tRETRYING\tOLDEST\tNEXT SEQUENCE")
		for _, g := range groups.List {
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%s\t%d\n", printable(cmp.Or(g.Key, "?")), g.Ready, g.InProgress, g.Retrying, ageAt(g.OldestAt), g.NextSequence)
		}
		fmt.Fprintf(w, "blocked: %d of %s, with %s\n", groups.Blocked, count(groups.Groups, "group"), count(groups.BlockedMessages, "ready message"))
		return w.Flush()
	})
	c.Flags().IntVar(&query.Count, "count", 10, "how many of the longest groups to list, and of the oldest ones")
	return c
}
