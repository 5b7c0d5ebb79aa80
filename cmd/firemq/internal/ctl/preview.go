package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	dryRunUsage    = "show the effects and the messages that would be removed or lost, and change nothing"
	nothingChanged = "Dry run: nothing was changed."
)

var (
	errNoPreviews = errors.New("nothing was changed, because this broker does not support --dry-run and --max-lost: upgrade it")
	// errPreviewed ends a verb after a successful dry run, before the verb reports a result.
	errPreviewed = errors.New("dry run")
)

// destructive adds --dry-run and --max-lost to a verb, which must make its change with perform.
func (x *ctl) destructive(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&x.dryRun, "dry-run", false, dryRunUsage)
	c.Flags().UintVar(&x.maxLost, api.MaxLostParameter, 0, "fail and change nothing if more than `N` messages would be removed to the trash or lost")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := run(c, args)
		if errors.Is(err, errPreviewed) {
			return nil
		}
		return err
	}
	return c
}

func (x *ctl) guarded() bool { return x.c.Flags().Changed(api.MaxLostParameter) }

// destroy is change for a destructive verb. The loss goes to standard error, because scripts compare
// the line on standard output.
func (x *ctl) destroy(call ops.Call, said string, args ...any) error {
	return x.destroyAs("%s %s\n", call, said, args...)
}

// fate says what an action does to its messages: "removed" if the trash keeps them, and otherwise
// "lost". An undo with limits does not say how many the trash keeps.
func fate(u *api.Undo) string {
	switch {
	case u == nil || !u.Possible:
		return "lost"
	case len(u.Limits) > 0:
		return "removed or lost"
	}
	return "removed"
}

// wordOnStdout keeps the released word for a pipe or a file, because scripts parse those lines.
func (x *ctl) wordOnStdout(forPeople, released string) string {
	if console.IsTerminal(x.t.out) {
		return forPeople
	}
	return released
}

// destroyAs is destroy with a format for the loss. The format gets a text such as "2 messages", and
// their fate.
func (x *ctl) destroyAs(loss string, call ops.Call, said string, args ...any) error {
	_, header, err := x.perform(call)
	if err != nil {
		return err
	}
	for _, text := range api.Warnings(header.Values(api.WarningHeader)) {
		fmt.Fprintln(x.t.err, "warning:", printable(text))
	}
	lost, err := strconv.Atoi(header.Get(api.LostHeader))
	if err == nil && x.asJSON {
		return x.printJSON(map[string]any{"result": fmt.Sprintf(said, args...), "messages_lost": lost})
	}
	err = x.say(said, args...)
	if lost > 0 {
		fmt.Fprintf(x.t.err, loss, count(lost, "message"), fate(console.UndoOf(header)))
	}
	return err
}

// perform is exchange for a destructive verb. A dry run prints the preview instead, and returns
// errPreviewed or the error that the action would have.
func (x *ctl) perform(call ops.Call) ([]byte, http.Header, error) {
	if !x.dryRun && !x.guarded() {
		return x.exchange(call)
	}
	// An older broker would ignore max-lost. It refuses the preview.
	preview, err := x.preview(call)
	if err != nil {
		return nil, nil, err
	}
	if x.dryRun {
		err = x.printPreview(preview, "")
		return nil, nil, cmp.Or(err, x.checkMaxLost(preview), retainedKept(preview.Retained, "would be deleted"), errPreviewed)
	}
	if preview.AtRisk > 0 {
		fmt.Fprintf(x.t.err, "warning: %s can be removed or lost later, which --max-lost does not count\n", count(preview.AtRisk, "message"))
	}
	call.Common.MaxLost = ops.Set(x.maxLost)
	return x.exchange(call)
}

// preview asks the broker what a request would do.
func (x *ctl) preview(call ops.Call) (*api.Preview, error) {
	call.Preview = true
	p, header, err := x.exchange(call)
	if (err == nil || mayLackRoute(err)) && header.Get(api.PreviewHeader) == "" {
		return nil, errNoPreviews
	}
	if err != nil {
		return nil, err
	}
	preview := new(api.Preview)
	return preview, apiclient.Decode(p, preview)
}

func mayLackRoute(err error) bool {
	return apiclient.IsNotFound(err) || apiclient.Status(err) == http.StatusMethodNotAllowed
}

func (x *ctl) checkMaxLost(p *api.Preview) error {
	if x.guarded() && p.Uncounted {
		return errors.New("the loss cannot be counted: omit --max-lost to accept it")
	}
	if lost := p.Lost - p.Expired; x.guarded() && uint(lost) > x.maxLost {
		return fmt.Errorf("%s would be %s, but --max-lost is %d", count(lost, "message"), fate(p.Undo), x.maxLost)
	}
	return nil
}

// printPreview starts the text format with the lines in summary.
func (x *ctl) printPreview(p *api.Preview, summary string) error {
	if x.asJSON {
		return x.printJSON(p)
	}
	return x.say("%s%s%s", summary, x.formatPreview(p), nothingChanged)
}

func (x *ctl) formatPreview(p *api.Preview) string {
	var b strings.Builder
	b.WriteString(formatSettingChanges(p.Settings))
	for _, effect := range p.Effects {
		fmt.Fprintln(&b, printable(effect.Description))
	}
	if p.Omitted > 0 {
		fmt.Fprintln(&b, count(p.Omitted, "more object"), "would be affected.")
	}
	if p.Queues != nil {
		fmt.Fprintf(&b, "%s selected%s.\n", count(p.Queues.Done, "queue"), formatSkipped(p.Queues))
	}
	switch {
	case p.Uncounted:
		fmt.Fprintln(&b, "The loss is unknown, and at least", count(p.Lost, "message")+".")
	case p.Lost == 0:
		fmt.Fprintln(&b, "0 messages would be lost.")
	default:
		fmt.Fprintf(&b, "%s would be %s.\n", count(p.Lost, "message"), x.wordOnStdout(fate(p.Undo), "lost"))
	}
	if p.AtRisk > 0 {
		fmt.Fprintf(&b, "%s can be %s later.\n", count(p.AtRisk, "more message"), x.wordOnStdout("removed or lost", "lost"))
	}
	for _, text := range p.Warnings {
		fmt.Fprintln(&b, "warning:", printable(text))
	}
	if p.Undo != nil {
		fmt.Fprintln(&b, console.DescribeUndo(p.Undo))
	}
	return b.String()
}
