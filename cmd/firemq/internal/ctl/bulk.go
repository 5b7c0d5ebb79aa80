package ctl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) bulkVerbs() []*cobra.Command {
	return []*cobra.Command{
		x.bulkVerb("purge-queues", "Purge the queues whose names match a regular expression", "purged", &ops.PurgeQueues),
		x.bulkVerb("delete-queues", "Delete the queues whose names match a regular expression", "deleted", &ops.DeleteQueues),
	}
}

func (x *ctl) bulkVerb(name, short, participle string, op *ops.Op[ops.QueuePattern, api.QueueRemoval]) *cobra.Command {
	var in ops.QueuePattern
	c := x.verb(name+" REGEX", short, func(a []string) error {
		in.Pattern = a[0]
		p, _, err := x.perform(op.With(in, x.vhost))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var result api.QueueRemoval
		if err := apiclient.Decode(p, &result); err != nil {
			return err
		}
		label := x.wordOnStdout(fate(x.undo), "lost")
		return x.say("%s %s%s; messages %s: %d", count(result.Done, "queue"), participle, formatSkipped(&result), label, result.Lost)
	})
	c.Long = short + ".\n\nThe expression can match any part of a name, so anchor it with ^ and $. Streams and exclusive queues are skipped."
	c.Example = fmt.Sprintf(`  firemq ctl %s '^tmp\.' --dry-run`, name)
	c.Flags().BoolVar(&in.IfUnused, "if-unused", false, "skip the queues that have consumers")
	if op == &ops.DeleteQueues {
		c.Flags().BoolVar(&in.IfEmpty, "if-empty", false, "skip the queues that have messages")
	}
	return x.destructive(x.erasing(c))
}

// formatSkipped returns a text such as ", 2 skipped (in use)", or "".
func formatSkipped(r *api.QueueRemoval) string {
	var b strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(r.Skipped)) {
		fmt.Fprintf(&b, ", %d skipped (%s)", r.Skipped[reason], printable(reason))
	}
	return b.String()
}
