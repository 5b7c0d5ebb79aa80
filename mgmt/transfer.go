package mgmt

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// Bounds of one transfer, felt as one that ends early: its cursor goes on.
const (
	maxScan      = 100_000
	maxTransfer  = 100_000
	transferTime = 10 * time.Second
	maxSequences = 10_000
	// A preview covers the whole action in one request, because it must add up each destination's load.
	previewTime = 20 * time.Second
)

var errMaxLostOfTransfer = badRequestf(`%s does not apply to an action on messages: use "selection" and "limit"`, api.MaxLostParameter)

// transferTo returns the handler that copies or moves messages.
func transferTo(deed broker.Deed) func(*request, input[ops.Transfer]) error {
	return func(r *request, input input[ops.Transfer]) error {
		in, err := decodeTransfer(r, input)
		if err != nil {
			return err
		}
		return r.transfer(&broker.Transfer{Deed: deed, To: in.To}, &in.MessageSelection, in.AllowDrops)
	}
}

func replayMessages(r *request, input input[ops.Replay]) error {
	in, err := decodeTransfer(r, input)
	if err != nil {
		return err
	}
	return r.transfer(&broker.Transfer{Deed: broker.Replay, Through: in.ThroughExchange}, &in.MessageSelection, in.AllowDrops)
}

func deleteMessages(r *request, input input[ops.MessageSelection]) error {
	in, err := decodeTransfer(r, input)
	if err != nil {
		return err
	}
	return r.transfer(&broker.Transfer{Deed: broker.Delete}, in, nil)
}

// decodeTransfer makes the checks that precede those of the fields.
func decodeTransfer[In any](r *request, input input[In]) (*In, error) {
	if _, _, err := r.sourceOfTransfer(); err != nil {
		return nil, err
	}
	if _, err := input.object(); err != nil {
		return nil, err
	}
	if r.review.MaxLost != nil {
		return nil, errMaxLostOfTransfer
	}
	return input.decode()
}

// sourceOfTransfer returns the queue or the exchange in the path.
func (r *request) sourceOfTransfer() (name string, held bool, _ error) {
	if r.vars["exchange"] == "" {
		_, err := r.queueOf()
		return r.vars["queue"], false, err
	}
	x, err := r.exchangeOf()
	if err != nil {
		return "", true, err
	}
	return x.Name, true, nil
}

// transfer executes a on the selected messages.
func (r *request) transfer(a *broker.Transfer, in *ops.MessageSelection, allowDrops *bool) error {
	name, held, err := r.sourceOfTransfer()
	if err != nil {
		return err
	}
	if held && cmp.Or(in.State, "delayed") != "delayed" {
		return badRequest("an exchange holds only delayed messages; omit the state")
	}
	if held {
		in.State = "delayed"
	}
	if err := r.prepareTransfer(a, in, allowDrops); err != nil {
		return err
	}
	a.Queue, a.Held = name, held
	return r.act(func(c *broker.Conn) error {
		done, e := c.Transfer(a)
		return r.transferred(&broker.TrashRestored{Transferred: done}, e, ops.DestinationNotFound)
	})
}

// prepareTransfer completes a. Without allowDrops, the broker's setting applies.
func (r *request) prepareTransfer(a *broker.Transfer, in *ops.MessageSelection, allowDrops *bool) error {
	if in.Limit < 1 || in.Limit > maxTransfer && !r.isPreview() {
		return badRequestf("limit must be a number from 1 to %d", maxTransfer)
	}
	stage, known := broker.ParseStage(cmp.Or(in.State, "ready"))
	if !known || stage != broker.StageReady && !stage.Scheduled() {
		return badRequest("state must be ready, delayed or retrying")
	}
	if stage.Scheduled() && in.Filter != nil && (in.Filter.OlderThan.Present || in.Filter.NewerThan.Present) {
		return badRequest("a message has no age before it is due; select it by a header, its body or its sequence number")
	}
	a.Browse = broker.Browse{From: broker.Before(stage), Limit: in.Limit, Scan: maxScan, Time: transferTime}
	if r.isPreview() {
		a.Scan = 0
		a.Time = previewTime
	}
	if allowDrops != nil {
		a.AllowDrops = *allowDrops
		a.ForbidDrops = !*allowDrops
	}
	return readSelection(in, a)
}

// transferred responds with the result. An error after a partial success is a part of that result.
func (r *request) transferred(done *broker.TrashRestored, e *broker.Error, ifMissing ops.Code) error {
	r.preview.Transfer = transferredOf(done, done.Reason) // offerUndo reads it too
	if r.review.Stopped {
		return nil
	}
	if e != nil && done.Done == 0 && (r.preview.Transfer.Restored == nil || r.isPreview()) {
		return refusal(e).ifMissing(ifMissing)
	}
	r.auditDetails = []any{"selected_by", selectedBy(r.parsed), "messages", done.Done}
	if done.Dropped > 0 {
		r.auditDetails = append(r.auditDetails, "dropped", done.Dropped)
	}
	result := transferredOf(done, cmp.Or(e, done.Reason))
	r.explain(result.Reason)
	return r.ok(result)
}

func transferredOf(done *broker.TrashRestored, reason *broker.Error) *api.Transferred {
	v := &api.Transferred{
		Done: done.Done, Failed: done.Failed, Dropped: done.Dropped, Scanned: done.Scanned,
		More: done.More, Cursor: done.Next.String(), Selection: done.Selection.String(), Restored: restoredOf(done),
	}
	if reason != nil {
		v.Reason = reason.Text
	}
	setMissing(v, done)
	return v
}

// readSelection reads the keys that say which messages an action covers.
func readSelection(in *ops.MessageSelection, a *broker.Transfer) (err error) {
	if in.Filter != nil {
		a.Match, err = filterOf(in.Filter)
		if err != nil {
			return err
		}
		if key := emptyPattern(in.Filter); key != "" && !in.All {
			return badRequestf(`the filter's %s is empty, which matches any value: specify it, or add --all ("all": true)`, key)
		}
	}
	if in.Sequences.Present {
		var first broker.Cursor
		a.Sequences, first, err = sequencesOf(in.Sequences.Value)
		if err != nil {
			return err
		}
		if a.From.Stage == broker.StageReady { // the others are in order of their due times
			a.From = first
		}
		a.Scan = 0 // the others are passed over without a look
	}
	if !in.All && a.Match == nil && a.Sequences == nil {
		return badRequest(`select messages with "filter", "sequences", or "all": true`)
	}
	if in.Cursor != "" {
		c, err := broker.ParseCursor(in.Cursor)
		if err != nil || c.Stage != a.From.Stage {
			return badRequestf("the cursor does not refer to %s messages", a.From.Stage)
		}
		a.From = c
	}
	if in.Selection.Present {
		a.Selection, err = broker.ParseSelection(in.Selection.Text())
		if err != nil {
			return badRequest(err.Error())
		}
	}
	return nil
}

// emptyPattern names a part of a valid filter that matches any value, or returns "". An unset variable
// in a script would otherwise select every message.
func emptyPattern(f *ops.MessageFilter) string {
	empty := func(text *string) bool { return text != nil && *text == "" }
	switch {
	case empty(f.Body):
		return "body"
	case !f.UseRegex: // the other values must be equal
		return ""
	case empty(f.RoutingKey):
		return "routing_key"
	case empty(f.SourceQueue):
		return "source_queue"
	case empty(f.Reason):
		return "reason"
	}
	for _, values := range []map[string]any{f.Headers, f.Properties} {
		for _, name := range sortedKeys(values) {
			list, _ := values[name].([]any)
			if values[name] == "" || slices.Contains(list, "") {
				return "value for " + name
			}
		}
	}
	return ""
}

// selectedBy describes a valid request for the audit log. It omits the filter's values, which are
// message contents.
func selectedBy(b body) string {
	filter, _ := b["filter"].(map[string]any)
	keys := sortedKeys(filter)
	if b["sequences"] != nil {
		keys = append(keys, "sequences")
	}
	return cmp.Or(strings.Join(keys, ","), "all")
}

// sequencesOf reads a list of sequence numbers, and gives a place before them all.
func sequencesOf(v any) (map[uint64]struct{}, broker.Cursor, error) {
	list, ok := v.([]any)
	if !ok || len(list) == 0 || len(list) > maxSequences {
		return nil, broker.Cursor{}, badRequestf("sequences must be a list of 1 to %d numbers", maxSequences)
	}
	wanted := make(map[uint64]struct{}, len(list))
	var numbers []uint64
	for _, v := range list {
		s, _ := v.(json.Number)
		n, err := strconv.ParseUint(s.String(), 10, 64)
		if err != nil || n == 0 {
			return nil, broker.Cursor{}, badRequestf("sequences must be a list of 1 to %d numbers", maxSequences)
		}
		wanted[n] = struct{}{}
		numbers = append(numbers, n)
	}
	return wanted, broker.BeforeSequence(slices.Min(numbers)), nil
}
