package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// maxGroups bounds the list, because every message can have another cause.
const maxGroups = 1000

var errNoCauses = errors.New("this broker cannot group or select dead letters by cause: upgrade it")

// deadLetters is the sum of all pages.
type deadLetters struct {
	Groups   []*api.DeadLetterGroup `json:"groups"`
	Omitted  int                    `json:"omitted"` // messages in the groups beyond maxGroups
	Others   int                    `json:"others"`
	NotReady api.Inventory          `json:"not_ready"`

	byCause map[[2]string]*api.DeadLetterGroup
}

func (x *ctl) deadLettersVerb() *cobra.Command {
	var filter pick
	c := x.verb("dead-letters QUEUE", "Count the dead letters in a queue by source queue and reason", func(a []string) error {
		total, err := x.countDeadLetters(a[0], filter.query(x.c))
		if err != nil {
			return err
		}
		slices.SortStableFunc(total.Groups, func(a, b *api.DeadLetterGroup) int { return cmp.Compare(b.Messages, a.Messages) })
		if x.asJSON {
			return x.printJSON(total)
		}
		return x.printDeadLetters(total)
	})
	c.Example = `  firemq ctl dead-letters jobs.dead
  firemq ctl search jobs.dead --source-queue jobs --reason rejected
  firemq ctl replay jobs.dead --source-queue jobs --reason rejected --rate 100`
	filter.flags(c)
	return c
}

func (x *ctl) countDeadLetters(queue string, query ops.BrowseQuery) (*deadLetters, error) {
	total := &deadLetters{Groups: []*api.DeadLetterGroup{}, byCause: map[[2]string]*api.DeadLetterGroup{}}
	query.Count = 1 // it must be valid, but has no effect on groups
	for {
		p, err := x.call(ops.GroupDeadLetters.With(query, x.vhost, queue))
		if mayLackRoute(err) { // a missing queue has the same response
			_, err = x.call(ops.GetQueue.At(x.vhost, queue).Columns("name"))
			err = cmp.Or(err, errNoCauses)
		}
		if err != nil {
			return nil, err
		}
		var page api.DeadLetters
		if err := apiclient.Decode(p, &page); err != nil {
			return nil, err
		}
		total.add(&page)
		if !page.More {
			return total, nil
		}
		query.Cursor = page.Cursor
	}
}

func (d *deadLetters) add(page *api.DeadLetters) {
	d.Others += page.Others
	d.NotReady = page.NotReady
	for _, g := range page.Groups {
		cause := [2]string{g.SourceQueue, g.Reason}
		switch sum := d.byCause[cause]; {
		case sum != nil:
			sum.Messages += g.Messages
			sum.OldestAt = min(sum.OldestAt, g.OldestAt)
			sum.NewestAt = max(sum.NewestAt, g.NewestAt)
		case len(d.Groups) < maxGroups:
			d.byCause[cause] = &g
			d.Groups = append(d.Groups, &g)
		default:
			d.Omitted += g.Messages
		}
	}
}

// ageAt formats the time since a moment in Unix ms, which is 0 if unknown.
func ageAt(at int64) string {
	if at == 0 {
		return "?"
	}
	return age(max(time.Now().UnixMilli()-at, 0))
}

func (x *ctl) printDeadLetters(d *deadLetters) error {
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SOURCE QUEUE\tREASON\tMESSAGES\tOLDEST\tNEWEST")
	for _, g := range d.Groups {
		source := printable(g.SourceQueue)
		if g.SourceMissing {
			source += " (missing)"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", source, printable(g.Reason), g.Messages, ageAt(g.OldestAt), ageAt(g.NewestAt))
	}
	if d.Omitted > 0 {
		fmt.Fprintf(w, "not listed: %s beyond the first %d groups; add a filter\n", count(d.Omitted, "dead letter"), maxGroups)
	}
	if d.Others > 0 {
		fmt.Fprintf(w, "not listed: %s without a readable x-death header\n", count(d.Others, "message"))
	}
	if d.NotReady.Total > 0 {
		fmt.Fprintf(w, "not counted: %s\n", printable(d.NotReady.Summary))
	}
	return w.Flush()
}
