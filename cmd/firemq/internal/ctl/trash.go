package ctl

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
)

func (x *ctl) trashVerb() *cobra.Command {
	root := &cobra.Command{
		Use: "trash", Short: "List, restore or erase removed messages and deleted queues", Args: noArgs,
		Long: `The trash keeps stored messages that left a durable queue unprocessed, and deleted queues, streams,
topics and vhosts. SOURCE is the name of the queue, stream or topic, or of an exchange with --held.`,
		Example: `  firemq ctl trash list
  firemq ctl trash browse orders --id 17
  firemq ctl trash restore orders --id 17
  firemq ctl trash restore jobs --reason delivery_limit --since 2h --to inspect`,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("specify list, browse, restore or empty: see %s --help", c.CommandPath())
		},
	}
	root.AddCommand(x.listTrashVerb(), x.browseTrashVerb(), x.restoreVerb(), x.emptyTrashVerb(), x.restoreVHostVerb(), x.emptyVHostVerb())
	return root
}

// trashPick is the flags that select entries of the trash. The broker validates the ID and the reason.
type trashPick struct{ ops.TrashSelection }

func (p *trashPick) flags(c *cobra.Command) {
	f := c.Flags()
	p.idFlag(c)
	f.BoolVar(&p.Held, "held", false, "SOURCE is an exchange that held the messages")
	f.Func("reason", "select by the `reason` of the removal: purged, deleted, rejected, expired, max_length (or maxlen), delivery_limit, unroutable or acknowledged",
		func(text string) error {
			if text == deathLengthReason {
				text = trashLengthReason
			}
			return setOnce(&p.Cause, text)
		})
	f.Func("since", "select removals from this `time`, in RFC 3339, as a date in UTC or as an age such as 2h", timeSetter(&p.Since, 0))
	f.Func("until", "select removals up to this `time`", timeSetter(&p.Until, 24*time.Hour-time.Second))
}

func (p *trashPick) idFlag(c *cobra.Command) {
	c.Flags().Func("id", "select the entry with this `ID`, as shown by trash list", func(text string) error { return setOnce(&p.ID, text) })
}

// of adds the argument SOURCE, if there is one.
func (p *trashPick) of(args []string) ops.TrashSelection {
	s := p.TrashSelection
	if len(args) > 0 {
		s.Source = ops.Set(args[0])
	}
	return s
}

func setOnce[T any](field *ops.Raw[T], text string) error {
	if field.Present {
		return errors.New("it is given twice: run one command for each value")
	}
	*field = ops.SetAs[T](text)
	return nil
}

// maxBareAge is the number of seconds from which an age without a unit is probably a date or a Unix time.
const maxBareAge = 10_000_000

// timeSetter converts an age to a time, so that all requests of a verb select the same messages.
// timeOfDay is the time that a date stands for.
func timeSetter(field *ops.Raw[string], timeOfDay time.Duration) func(string) error {
	return func(text string) error {
		var seconds ageFlag
		if seconds.Set(text) == nil && (hasUnit(text) || seconds < maxBareAge) {
			text = secondOf(time.Now().UnixMilli() - int64(seconds*1000))
		}
		if date, err := time.Parse(time.DateOnly, text); err == nil {
			text = secondOf(date.Add(timeOfDay).UnixMilli())
		}
		if _, err := time.Parse(time.RFC3339, text); err != nil {
			return errors.New("expected a time such as 2025-01-31T08:00:00Z, a date such as 2025-01-31, or an age with a unit such as 2h")
		}
		return setOnce(field, text)
	}
}

// secondOf formats Unix ms as --since and --until accept them.
func secondOf(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func (x *ctl) listTrashVerb() *cobra.Command {
	var entries trashPick
	var q ops.TrashListQuery
	c := x.verb("list [SOURCE]", "List the trash of all vhosts, or of --vhost, newest first", func(a []string) error {
		q.TrashQuery = ops.TrashQuery(entries.of(a))
		call := ops.ListTrash.With(q)
		if x.c.Flags().Changed("vhost") {
			call = ops.ListVHostTrash.With(q, x.vhost)
		}
		var list ops.Trash
		if err := x.api().Read(call, &list); err != nil {
			return err
		}
		if x.asJSON {
			return x.printJSON(list)
		}
		return x.printTrash(&list)
	})
	c.Long = c.Short + ".\n\nFor a queue, SIZE counts only body bytes. The SIZE of list queues also includes properties."
	entries.flags(c)
	c.Flags().IntVar(&q.Count, "count", 100, "maximum number of entries")
	return c
}

func (x *ctl) printTrash(list *ops.Trash) error {
	if !list.Enabled {
		fmt.Fprintln(x.t.err, "warning: the trash is off; it needs a data directory and the broker's --trash-keep")
	}
	if len(list.Entries) == 0 {
		return x.say("no entries")
	}
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ID\tVHOST\tSOURCE\tREASON\tMESSAGES\tSIZE\tREMOVED\tBY\tKEPT UNTIL")
	for _, e := range list.Entries {
		source, reason, messages := e.Name, e.Reason, fmt.Sprint(e.Messages)
		if e.Type != "queue" {
			source += " (" + strings.Replace(e.Type, "exchange", "held", 1) + ")"
		}
		if e.VHostDeleted && e.Type != "vhost" {
			e.VHost += " (deleted)"
		}
		if e.NoDestination {
			reason += " (no destination)"
		}
		if e.Evicted > 0 {
			messages += fmt.Sprintf(" (%d evicted)", e.Evicted)
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", e.ID, printable(e.VHost), printable(source), reason, messages,
			byteSize(e.Bytes), secondOf(e.FirstAt), printable(e.By), secondOf(e.KeptUntil))
	}
	if list.Omitted > 0 {
		fmt.Fprintf(w, "and %d more: raise --count, or select a source or a reason\n", list.Omitted)
	}
	return w.Flush()
}

func (x *ctl) browseTrashVerb() *cobra.Command {
	var entries trashPick
	filter := pick{reasonFlag: deadLetterReason}
	b := &browser{ctl: x}
	c := x.verb("browse SOURCE", "List or search the removed messages of a source", func(a []string) error {
		_, err := b.print(filter.query(x.c), func(q ops.BrowseQuery) ops.Call {
			return ops.BrowseTrash.With(ops.TrashBrowseQuery{TrashQuery: ops.TrashQuery(entries.of(a)), BrowseQuery: q}, x.vhost)
		})
		return err
	})
	entries.flags(c)
	filter.flags(c)
	hideAges(c)
	b.flags(c)
	return c
}

// hideAges omits the filters that the broker refuses for the trash. Its error names the alternative.
func hideAges(c *cobra.Command) {
	c.Flag("older-than").Hidden = true
	c.Flag("newer-than").Hidden = true
}

// deadLetterReason replaces the filter --reason, which here selects the reason of the removal.
const deadLetterReason = "dead-letter-reason"

func (x *ctl) restoreVerb() *cobra.Command {
	v := &transfer{ctl: x, action: "restore", participle: "restored", filter: pick{reasonFlag: deadLetterReason}, limit: math.MaxInt32}
	c := v.command("restore SOURCE", "Return removed messages to their queue, and recreate a deleted queue, stream or topic")
	c.Long = c.Short + ".\n\nWithout a selection, it restores all entries of the source except acknowledged messages."
	v.entries.flags(c)
	hideAges(c)
	c.Flags().StringVar(&v.to, "to", "", "restore to this `queue`, or a stream or topic under this name")
	c.Flags().BoolVar(&v.byPattern, "pattern", false, "SOURCE is a regular expression; restore all purged and deleted queues that match")
	c.Flags().Func("last-id", "with --pattern, select the entries from --id to this `ID`", func(text string) error { return setOnce(&v.lastID, text) })
	return c
}

func (x *ctl) restoreVHostVerb() *cobra.Command {
	v := &transfer{ctl: x, action: "restore-vhost", participle: "restored", all: true, limit: math.MaxInt}
	c := x.verb("restore-vhost NAME", "Restore a deleted vhost with its definitions and messages", v.run)
	v.given = c.Flags().Changed
	v.entries.idFlag(c)
	c.Flags().BoolVar(&x.dryRun, "dry-run", false, dryRunUsage)
	return c
}

func (x *ctl) emptyTrashVerb() *cobra.Command {
	var entries trashPick
	var all bool
	c := x.verb("empty [SOURCE]", "Remove entries of a vhost's trash permanently", func(a []string) error {
		return x.erase(ops.EmptyTrash.With(ops.TrashErasure{TrashSelection: entries.of(a), All: all}, x.vhost))
	})
	entries.flags(c)
	c.Flags().BoolVar(&all, "all", false, "select all entries of the vhost, unless a condition is given")
	return x.destructive(c)
}

func (x *ctl) emptyVHostVerb() *cobra.Command {
	var entries trashPick
	var all bool
	c := x.verb("empty-vhost [NAME]", "Remove a deleted vhost, or all of them, from the trash permanently", func(a []string) error {
		switch {
		case all && (len(a) > 0 || entries.ID.Present || x.c.Flags().Changed("vhost")):
			return usagef("--all erases every deleted vhost: omit it, or omit NAME, --id and --vhost")
		case all:
			return x.eraseVHosts()
		case len(a) == 0:
			return usagef("specify NAME or --all: see %s --help", x.c.CommandPath())
		}
		return x.erase(ops.EmptyVHost.With(ops.DeletedVHost{ID: entries.ID}, a[0]))
	})
	entries.idFlag(c)
	c.Flags().BoolVar(&all, "all", false, "select all deleted vhosts")
	return x.destructive(c)
}

func (x *ctl) eraseVHosts() error {
	p, _, err := x.perform(ops.EmptyVHosts.With(ops.AllDeletedVHosts{All: true}))
	if err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	var erased ops.ErasedVHosts
	err = apiclient.Decode(p, &erased)
	return x.report(err, "%s and %s removed permanently", count(erased.VHosts, "vhost"), count(erased.Messages, "message"))
}

func (x *ctl) erase(call ops.Call) error {
	p, _, err := x.perform(call)
	if err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	var erased ops.Erased
	err = apiclient.Decode(p, &erased)
	return x.report(err, "%s removed permanently", count(erased.Messages, "message"))
}
