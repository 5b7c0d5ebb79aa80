package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// transferBatch is the number of messages per request.
const transferBatch = 10_000

// heldState is the --state that makes a verb read an exchange instead of a queue.
const heldState = "held"

var errTransferInterrupted = errors.New("interrupted")

// transfer is a verb that copies, moves, deletes, replays or restores messages.
type transfer struct {
	*ctl
	action, participle string // such as "move" and "moved"

	filter                   pick
	sequences                []int64
	selection, state         string
	all, through, allowDrops bool
	limit, rate              int
	byPattern                bool // of a restore, like lastID
	lastID                   ops.Raw[uint64]
	given                    func(flag string) bool

	// Of a restore.
	entries trashPick
	to      string
}

func (x *ctl) transferVerbs() []*cobra.Command {
	return []*cobra.Command{
		x.transferVerb("move", "moved", "move QUEUE TO", "Move messages that match a filter to another queue"),
		x.transferVerb("copy", "copied", "copy QUEUE TO", "Copy messages that match a filter to another queue"),
		x.transferVerb("delete", "deleted", "delete-messages QUEUE", "Delete messages that match a filter"),
		x.transferVerb("replay", "replayed", "replay QUEUE", "Return dead letters that match a filter to their original queue"),
	}
}

func (x *ctl) transferVerb(action, participle, use, short string) *cobra.Command {
	v := &transfer{ctl: x, action: action, participle: participle, limit: 1_000_000}
	c := v.command(use, short)
	c.Flags().StringVar(&v.state, "state", "ready", "message state: ready, delayed, retrying, or held if QUEUE names an exchange")
	return c
}

func (v *transfer) command(use, short string) *cobra.Command {
	c := v.verb(use, short, v.run)
	v.filter.flags(c)
	f := c.Flags()
	v.given = f.Changed
	f.Int64SliceVar(&v.sequences, "sequence", nil, "comma-separated sequence `numbers`, as shown by browse")
	f.StringVar(&v.selection, "selection", "", "select only messages that existed when --dry-run or browse --json printed this `token`")
	f.BoolVar(&v.all, "all", false, "select all messages, unless a filter is given")
	f.IntVar(&v.limit, "limit", v.limit, "maximum number of messages")
	f.IntVar(&v.rate, "rate", 0, "maximum `number` of messages per second (default unlimited)")
	f.BoolVar(&v.dryRun, "dry-run", false, dryRunUsage)
	if v.action == "delete" {
		v.erasing(c)
	} else {
		f.BoolVar(&v.allowDrops, "allow-drops", false, "continue when a full destination drops messages")
	}
	if v.action == "replay" {
		f.BoolVar(&v.through, "through-exchange", false, "republish to the original exchange instead of the original queue")
	}
	return c
}

func (v *transfer) run(args []string) error {
	body, err := v.body()
	if err != nil {
		return err
	}
	if v.dryRun {
		return v.showPreview(args, body)
	}
	total, err := v.sendBatches(args, body)
	if !v.asJSON {
		fmt.Fprint(v.t.out, formatRestored(total.Restored, "restored"))
	}
	if total.Done > 0 && total.Selection == "" && !v.restores() {
		fmt.Fprintln(v.t.err, "warning: this broker also takes later messages and does not report a destination's drops: upgrade it")
	}
	switch {
	case err == nil:
		v.warnOfMissing(&total)
		err = v.failure(&total)
	case total.Done == 0 && v.action == "restore" && !v.byPattern && strings.ContainsAny(args[0], "^*"):
		return fmt.Errorf("%w; for a regular expression, add --pattern", err)
	case total.Done == 0 && err != errTransferInterrupted:
		return err
	default:
		total.Reason = err.Error()
		err = fmt.Errorf("%w; %s before that", err, v.progress(&total))
	}
	switch {
	case v.asJSON:
		return errors.Join(v.printJSON(total), err)
	case err != nil:
		return err
	case total.Done == 0 && total.Restored == nil:
		return v.say("no matching messages")
	}
	err = v.say("%s %s%s", count(total.Done, "message"), v.participle, drops(&total))
	if err != nil || !total.More {
		return err
	}
	return v.say("--limit %d reached; more messages may match", v.limit)
}

// body omits the keys that are not needed, because older brokers refuse unknown ones.
func (v *transfer) body() (*ops.MessageSelection, error) {
	filter, changed := v.filter.object(v.c), v.c.Flags().Changed
	// An empty value is usually an unset variable in a script.
	switch {
	case changed("selection") && v.selection == "":
		return nil, usagef("--selection is empty: pass the token from --dry-run or browse --json")
	case changed("rate") && v.rate < 1:
		return nil, usagef("--rate must be at least 1 message per second; omit it for no limit")
	case v.state == heldState && v.action == "replay":
		return nil, usagef("an exchange holds no dead letters; use move --state held")
	case !v.restores() && !slices.Contains([]string{"ready", "delayed", "retrying", heldState}, v.state):
		return nil, usagef("--state must be ready, delayed, retrying or held")
	case v.all, v.action == "restore":
	case filter == nil && len(v.sequences) == 0:
		return nil, usagef("select messages with --all, --sequence or a filter such as --body: see %s --help", v.c.CommandPath())
	case changed("exchange") && v.filter.exchange == "" && v.action != "copy":
		// Released scripts name the default exchange this way, so it cannot be an error.
		fmt.Fprintln(v.t.err, "warning: --exchange is empty, which selects the default exchange; write amq.default if that is intended")
	}
	body := &ops.MessageSelection{All: v.all, Limit: v.limit, Filter: filter}
	if v.state != "ready" && v.state != heldState {
		body.State = v.state
	}
	if len(v.sequences) > 0 {
		body.Sequences = ops.SetAs[[]uint64](v.sequences)
	}
	if v.selection != "" {
		body.Selection = ops.Set(v.selection)
	}
	return body, nil
}

func (v *transfer) request(args []string, body ops.MessageSelection) ops.Call {
	var allowDrops *bool
	if v.given("allow-drops") { // the broker has the default
		allowDrops = &v.allowDrops
	}
	op, move, remove := &ops.CopyMessages, &ops.MoveMessages, &ops.DeleteMessages
	if v.state == heldState {
		op, move, remove = &ops.CopyHeld, &ops.MoveHeld, &ops.DeleteHeld
	}
	switch v.action {
	case "delete":
		return remove.With(body, v.vhost, args[0])
	case "replay":
		return ops.ReplayMessages.With(ops.Replay{MessageSelection: body, ThroughExchange: v.through, AllowDrops: allowDrops}, v.vhost, args[0])
	case "restore":
		in := ops.TrashRestore{TrashSelection: v.entries.of(args), MessageSelection: body, AllowDrops: allowDrops}
		in.Pattern, in.LastID = v.byPattern, v.lastID
		if v.given("to") {
			in.To = &v.to
		}
		return ops.RestoreTrash.With(in, v.vhost)
	case "restore-vhost":
		return ops.RestoreVHost.With(ops.DeletedVHost{ID: v.entries.ID}, args[0])
	case "move":
		op = move
	}
	return op.With(ops.Transfer{MessageSelection: body, To: args[1], AllowDrops: allowDrops}, v.vhost, args[0])
}

func (v *transfer) showPreview(args []string, body *ops.MessageSelection) error {
	preview, err := v.preview(v.request(args, *body))
	if err != nil {
		return err
	}
	r := preview.Transfer
	summary := formatRestored(r.Restored, "would be restored") + v.progress(r) + ".\n"
	if v.rate > 0 && r.Done > v.rate {
		summary += fmt.Sprintf("At %d per second, that takes about %s.\n", v.rate, v.timeFor(r.Done).Round(time.Second))
	}
	if r.More {
		summary += "More messages may match beyond --limit or the preview's time limit.\n"
	}
	if r.Done > 0 && r.Selection != "" {
		summary += fmt.Sprintf("To exclude later messages, use --selection %s --limit %d\n", r.Selection, r.Done)
	}
	v.warnOfMissing(r)
	return errors.Join(v.printPreview(preview, summary), v.failure(r))
}

// sendBatches returns the sum of the responses, also after an error.
func (v *transfer) sendBatches(args []string, body *ops.MessageSelection) (api.Transferred, error) {
	var total api.Transferred
	ctx, stop := interruptible(v.c.Context())
	defer stop()
	for ctx.Err() == nil {
		began := time.Now()
		body.Limit = min(v.limit-total.Done, transferBatch, cmp.Or(v.rate, transferBatch))
		// The broker would finish an abandoned request, and its messages would be missing from the count.
		p, _, err := v.exchangeContext(context.WithoutCancel(ctx), v.request(args, *body))
		if err != nil && apiclient.Status(err) == 0 && total.Done > 0 {
			err = fmt.Errorf("%w; the last request may also have taken effect", err)
		}
		if err != nil {
			return total, err
		}
		var r api.Transferred
		if err := apiclient.Decode(p, &r); err != nil {
			return total, err
		}
		total.Done += r.Done
		total.Failed += r.Failed
		total.Dropped += r.Dropped
		total.Scanned += r.Scanned
		total.More, total.Cursor, total.Selection = r.More, r.Cursor, r.Selection
		total.Reason = cmp.Or(total.Reason, r.Reason)
		total.Missing = r.Missing
		if r.Restored != nil {
			total.Restored = cmp.Or(total.Restored, new(api.Restored))
			total.Restored.Objects = append(total.Restored.Objects, r.Restored.Objects...)
			for _, note := range r.Restored.Notes {
				if !slices.Contains(total.Restored.Notes, note) { // each request can repeat a warning
					total.Restored.Notes = append(total.Restored.Notes, note)
				}
			}
		}
		if !r.More || total.Done >= v.limit {
			return total, nil
		}
		body.Cursor = r.Cursor // it also excludes the messages that arrived after the first request
		select {
		case <-ctx.Done():
		case <-time.After(v.timeFor(r.Done) - time.Since(began)): // per batch, so no burst follows a stall
		}
	}
	return total, errTransferInterrupted
}

// timeFor returns how long n messages take at --rate.
func (v *transfer) timeFor(n int) time.Duration {
	if v.rate == 0 {
		return 0
	}
	return time.Duration(n) * time.Second / time.Duration(v.rate)
}

// warnOfMissing does not fail the command, so that a script can repeat a deletion.
func (v *transfer) warnOfMissing(r *api.Transferred) {
	wanted := len(slices.Compact(slices.Sorted(slices.Values(v.sequences))))
	missing := wanted - r.Done - r.Failed
	if missing > 0 && !r.More {
		what := "ready message; firemq ctl unacked lists the messages that consumers hold"
		if v.restores() {
			what = "message in the trash"
		} else if v.state != "ready" {
			what = v.state + " message; it may have become due"
		}
		fmt.Fprintf(v.t.err, "warning: %d of %s matched no %s\n", missing, count(wanted, "sequence number"), what)
	}
}

// failure decides the exit status, for every output format and for a dry run.
func (v *transfer) failure(r *api.Transferred) error {
	switch {
	case r.Missing != nil && r.Reason == r.Missing.Reason:
		return fmt.Errorf("the restore is incomplete: %s, and %s", v.progress(r), printable(r.Reason))
	case r.Missing != nil:
		others := *r
		others.Missing = nil
		return fmt.Errorf("%w. Also, %s", v.failure(&others), printable(r.Missing.Reason))
	case r.Failed > 0:
		return fmt.Errorf("%s, %d left: %s", v.progress(r), r.Failed, printable(r.Reason))
	case r.Reason != "":
		return fmt.Errorf("%s; %s before that", printable(r.Reason), v.progress(r))
	}
	return nil
}

// progress returns a clause such as "2 messages were moved".
func (v *transfer) progress(r *api.Transferred) string {
	verb := "were"
	if v.dryRun {
		verb = "would be"
	} else if r.Done == 1 {
		verb = "was"
	}
	return fmt.Sprintf("%s %s %s%s", count(r.Done, "message"), verb, v.participle, drops(r))
}

func (v *transfer) restores() bool { return v.participle == "restored" }

// formatRestored returns a line for each object and note. r may be nil.
func formatRestored(r *api.Restored, predicate string) string {
	if r == nil {
		return ""
	}
	var b strings.Builder
	for _, o := range r.Objects {
		fmt.Fprintln(&b, o.Type, printable(o.Name), predicate)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(&b, "note:", printable(note))
	}
	return b.String()
}

func drops(r *api.Transferred) string {
	if r.Dropped == 0 {
		return ""
	}
	return fmt.Sprintf(", %d dropped by the destination", r.Dropped)
}
