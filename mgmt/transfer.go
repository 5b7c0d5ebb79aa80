package mgmt

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

// Bounds of one transfer, felt as one that ends early: its cursor goes on.
const (
	transferDefault = 1000
	maxTransfer     = 100_000
	transferTime    = 10 * time.Second
	maxSequences    = 10_000
	// A preview covers the whole action in one request, because it must add up each destination's load.
	previewTime = 20 * time.Second
)

// transfer copies, moves, deletes or replays messages that the body picks: by "filter", by "sequences", or with
// "all": true.
func transfer(deed broker.Deed) handler {
	return func(r *request) error {
		if _, err := r.queueOf(); err != nil {
			return err
		}
		b, err := r.body()
		if err != nil {
			return err
		}
		if r.review.MaxLost != nil {
			return badRequestf(`%s does not apply to an action on messages: use "selection" and "limit"`, api.MaxLostParameter)
		}
		a, err := transferOf(b, deed, r.isPreview())
		if err != nil {
			return err
		}
		a.Queue = r.vars["queue"]
		return r.act(func(c *broker.Conn) error {
			done, e := c.Transfer(a)
			if r.review.Stopped {
				r.preview.Transfer = transferredOf(&done, done.Reason)
				return nil
			}
			if e != nil && done.Done == 0 {
				return refusal(e)
			}
			r.auditDetails = []any{"selected_by", selectedBy(b), "messages", done.Done}
			if done.Dropped > 0 {
				r.auditDetails = append(r.auditDetails, "dropped", done.Dropped)
			}
			return r.ok(transferredOf(&done, cmp.Or(e, done.Reason)))
		})
	}
}

func transferredOf(done *broker.Transferred, reason *broker.Error) *api.Transferred {
	v := &api.Transferred{
		Done: done.Done, Failed: done.Failed, Dropped: done.Dropped, Scanned: done.Scanned,
		More: done.More, Cursor: done.Next.String(), Selection: done.Selection.String(),
	}
	if reason != nil {
		v.Reason = reason.Text
	}
	return v
}

func transferOf(b body, deed broker.Deed, preview bool) (*broker.Transfer, error) {
	keys := []string{"filter", "sequences", "all", "limit", "cursor", "selection"}
	a := &broker.Transfer{Deed: deed, Browse: broker.Browse{From: broker.Before(broker.StageReady), Scan: maxScan, Time: transferTime}}
	var err error
	switch deed {
	case broker.Copy, broker.Move:
		keys = append(keys, "to", "allow_drops")
		if err := b.Require("to"); err != nil {
			return nil, err
		}
		if a.To, err = b.Text("to"); err != nil {
			return nil, err
		}
	case broker.Replay:
		keys = append(keys, "through_exchange", "allow_drops")
		if a.Through, err = b.Bool("through_exchange", false); err != nil {
			return nil, err
		}
	}
	if err := known(b, keys...); err != nil {
		return nil, err
	}
	if a.Limit, err = b.Int("limit", transferDefault); err != nil {
		return nil, err
	}
	if a.Limit < 1 || a.Limit > maxTransfer && !preview {
		return nil, badRequestf("limit must be a number from 1 to %d", maxTransfer)
	}
	if preview {
		a.Scan, a.Time = 0, previewTime
	}
	a.AllowDrops, err = b.Bool("allow_drops", false)
	if err != nil {
		return nil, err
	}
	a.ForbidDrops = b["allow_drops"] != nil && !a.AllowDrops
	return a, readSelection(b, a)
}

// readSelection reads the keys that say which messages an action covers.
func readSelection(b body, a *broker.Transfer) error {
	all, err := b.Bool("all", false)
	if err != nil {
		return err
	}
	if b["filter"] != nil {
		f, ok := b["filter"].(map[string]any)
		if !ok {
			return badRequest([]any{"not_json_object", "filter"})
		}
		if err := known(f, filterKeys...); err != nil {
			return err
		}
		if a.Match, err = filterOf(f); err != nil {
			return err
		}
		if key := emptyPattern(f); key != "" && !all {
			return badRequestf(`the filter's %s is empty, which matches any value: specify it, or add --all ("all": true)`, key)
		}
	}
	if b["sequences"] != nil {
		if a.Sequences, a.From, err = sequencesOf(b["sequences"]); err != nil {
			return err
		}
		a.Scan = 0 // the others are passed over without a look
	}
	if !all && a.Match == nil && a.Sequences == nil {
		return badRequest(`select messages with "filter", "sequences", or "all": true`)
	}
	if s, err := b.Text("cursor"); err != nil {
		return err
	} else if s != "" {
		c, err := broker.ParseCursor(s)
		if err != nil || c.Stage != broker.StageReady {
			return badRequest("the cursor does not refer to ready messages")
		}
		a.From = c
	}
	if b["selection"] != nil {
		text, _ := b["selection"].(string)
		a.Selection, err = broker.ParseSelection(text)
		if err != nil {
			return badRequest(err.Error())
		}
	}
	return nil
}

// emptyPattern names a part of a valid filter that matches any value, or returns "". An unset variable
// in a script would otherwise select every message.
func emptyPattern(filter body) string {
	keys := []string{"body"}
	regex, _ := filter.Bool("use_regex", false)
	if regex { // otherwise it must be equal
		keys = append(keys, "routing_key", "source_queue", "reason")
	}
	for _, key := range keys {
		_, given := filter[key]
		if text, _ := filter.Text(key); given && text == "" {
			return key
		}
	}
	for _, key := range []string{"headers", "properties"} {
		values, _ := filter[key].(map[string]any)
		for _, name := range sortedKeys(values) {
			list, _ := values[name].([]any)
			if regex && (values[name] == "" || slices.Contains(list, "")) {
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
