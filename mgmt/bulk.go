package mgmt

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
)

// This file purges, deletes and restores the queues that match a pattern.

// keepMatching filters a list by a regular expression.
func keepMatching[T any](list []T, expr string, name func(T) string) (matching []T, _ error) {
	if expr == "" || len(expr) > maxPattern { // an unset variable in a script would match all queues
		return nil, badRequestf("the pattern must have 1 to %d bytes; use .* for all queues", maxPattern)
	}
	re, err := pattern.Compile(expr)
	if err != nil {
		return nil, badRequestf("the pattern is not a regular expression: %v", err)
	}
	for _, item := range list {
		matches, err := re.Match(name(item))
		if err != nil {
			return nil, badRequestf("pattern: %v; use a simpler expression", err)
		}
		if matches {
			matching = append(matching, item)
		}
	}
	return matching, nil
}

func removeQueues(deletes bool) func(*request, input[ops.QueuePattern]) error {
	return func(r *request, input input[ops.QueuePattern]) error {
		in, err := input.decode()
		if err != nil {
			return err
		}
		a := broker.BulkRemoval{Delete: deletes, IfUnused: in.IfUnused, IfEmpty: in.IfEmpty}
		a.Queues, err = keepMatching(r.describableQueues(r.vars["vhost"]), in.Pattern, (*broker.Queue).Name)
		if err != nil {
			return err
		}
		err = r.act(func(c *broker.Conn) error {
			e := c.RemoveQueues(&a)
			switch {
			case e == nil:
				return nil
			case e.Kind == broker.AccessRefused:
				return notAuthorised(e.Text + "; nothing was changed, so narrow the pattern")
			}
			return refusal(e)
		})
		r.preview.Queues = &api.QueueRemoval{Done: a.Done, Lost: r.review.Lost, Skipped: a.Skipped}
		if err != nil {
			return err
		}
		for _, durable := range a.Durable {
			select {
			case <-durable:
			case <-r.s.ctx.Done():
				return r.unavailable("the broker is stopping; repeat the purge after it restarts")
			}
		}
		r.undoStep = &api.UndoStep{VHost: r.vars["vhost"], Source: in.Pattern, Pattern: true, ID: a.FirstID, LastID: a.LastID}
		r.auditDetails = append(r.auditDetails, "queues", a.Done)
		return r.ok(r.preview.Queues)
	}
}

// bulkCursor is the place of a restore by pattern: an entry, and the place among its messages.
type bulkCursor struct {
	id        uint64
	inner     string
	firstGone bool // see trashRange in package broker
}

const firstGoneMark = "-"

func (c bulkCursor) String() string {
	if c.firstGone {
		return fmt.Sprintf("%s%d/%s", firstGoneMark, c.id, c.inner)
	}
	return fmt.Sprintf("%d/%s", c.id, c.inner)
}

func parseBulkCursor(text string) (c bulkCursor, err error) {
	text, c.firstGone = strings.CutPrefix(text, firstGoneMark)
	id, inner, _ := strings.Cut(cmp.Or(text, "0"), "/")
	c.id, err = strconv.ParseUint(id, 10, 64)
	if err != nil {
		return c, badRequest("invalid cursor: use the cursor of the previous response")
	}
	c.inner = inner
	return c, nil
}

// lastID returns the end of the range of IDs that begins at first, which is 0 without a range.
func lastID(in *ops.TrashRestore, first uint64) (uint64, error) {
	if !in.LastID.Present {
		return cmp.Or(first, math.MaxUint64), nil
	}
	last, err := strconv.ParseUint(in.LastID.String(), 10, 64)
	if err != nil || first == 0 || last < first {
		return 0, badRequest("last_id needs id, and must not be lower")
	}
	return last, nil
}

// matchingEntries returns the purges and deletions of queues that a restore selects, oldest first.
func (r *request) matchingEntries(f broker.TrashFilter, first, last uint64) ([]broker.TrashEntry, error) {
	expr := f.Name
	f.Name, f.ID = "", 0
	entries := slices.DeleteFunc(r.trashIn(r.vars["vhost"], f), func(e broker.TrashEntry) bool {
		reason := e.Reason.String()
		return e.Kind != "queue" || reason != "purged" && reason != "deleted" || e.ID < first || e.ID > last
	})
	slices.Reverse(entries)
	return keepMatching(entries, expr, func(e broker.TrashEntry) string { return e.Name })
}

// restoreQueues restores one entry after the other. An entry that fails does not stop the later ones.
func (r *request) restoreQueues(in *ops.TrashRestore, f broker.TrashFilter) error {
	if in.To != nil || in.Held || in.Filter != nil || in.Sequences.Present || in.Selection.Present {
		return badRequest("a pattern restores whole entries to their own queues; omit the destination and the selection of messages")
	}
	at, err := parseBulkCursor(in.Cursor)
	if err != nil {
		return err
	}
	last, err := lastID(in, f.ID)
	if err != nil {
		return err
	}
	entries, err := r.matchingEntries(f, max(f.ID, at.id), last)
	if err != nil {
		return err
	}
	if f.ID != 0 && at.id == 0 {
		at.firstGone = !private.Of(r.trash()).Knows(f.ID)
	}
	total, began := new(api.Transferred), time.Now()
	var restored broker.TrashRestored
	err = r.act(func(c *broker.Conn) error {
		if !r.isPreview() {
			private.Of(r.trash()).BeginRestore(entries)
		}
		for _, entry := range entries {
			if entry.ID != at.id {
				at = bulkCursor{id: entry.ID, firstGone: at.firstGone}
			}
			a := &broker.Transfer{Deed: broker.Move}
			selection := ops.MessageSelection{All: true, Limit: in.Limit, Cursor: at.inner}
			if err := r.prepareTransfer(a, &selection, in.AllowDrops); err != nil {
				return err
			}
			a.Queue, a.Limit = entry.Name, in.Limit-total.Done
			total.More = a.Limit == 0 || time.Since(began) > a.Time
			if total.More {
				return nil
			}
			r.review.Stopped = false
			done, e := r.trash().Restore(c, broker.TrashFilter{Name: entry.Name, ID: entry.ID}, a)
			if r.review.Stopped {
				e = nil
			}
			addRestored(total, &restored, &done, cmp.Or(e, done.Reason))
			if done.More && e == nil && done.Reason == nil {
				total.More, at.inner = true, done.Next.String()
				return nil
			}
		}
		expr, _ := pattern.Compile(f.Name) // matchingEntries has checked it
		private.Of(r.trash()).CompareRange(c, f, last, expr.MatchString, at.firstGone, &restored)
		setMissing(total, &restored)
		return nil
	})
	total.Cursor, total.Restored = at.String(), restoredOf(&restored)
	r.preview.Transfer, r.review.Stopped = total, r.isPreview() && err == nil
	if err != nil || r.isPreview() {
		return err
	}
	r.auditDetails = []any{"messages", total.Done}
	r.explain(total.Reason)
	return r.ok(total)
}

func addRestored(total *api.Transferred, restored, done *broker.TrashRestored, reason *broker.Error) {
	total.Done += done.Done
	total.Failed += done.Failed
	total.Dropped += done.Dropped
	total.Scanned += done.Scanned
	restored.Objects = append(restored.Objects, done.Objects...)
	restored.Notes = append(restored.Notes, done.Notes...)
	if reason != nil && total.Reason == "" {
		total.Reason = reason.Text
	}
}
