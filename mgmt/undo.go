package mgmt

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// Bounds of api.UndoHeader. Proxies accept as little as 4 KiB for all headers of a response.
const (
	maxUndoSteps = 20
	maxUndoBytes = 2 << 10
)

// readPermanent is strict, because the sender relies on the erasure.
func (r *request) readPermanent() (err error) {
	if !r.common.Permanent.Present {
		return nil
	}
	if r.op.Takes&ops.Erasure == 0 {
		return badRequest(`permanent applies only to purges and deletions; remove it, and use the policy key "trash"`)
	}
	r.review.Permanent, err = strconv.ParseBool(r.common.Permanent.Text())
	if err != nil {
		return badRequest("permanent must be true or false")
	}
	return nil
}

// trashMark is the state of the trash before an action.
type trashMark struct {
	at       time.Time
	received uint64 // messages
}

func (r *request) markTrash() trashMark {
	stats := r.trash().Stats()
	m := trashMark{time.Now(), uint64(stats.Messages)}
	for _, n := range stats.Left {
		m.received += n
	}
	return m
}

// reviewedUndo returns nil if the review knows of no removal. id is that of the entries, or 0.
func (r *request) reviewedUndo() (_ *api.Undo, id uint64) {
	u := r.trash().Undo(r.review)
	if t := r.preview.Transfer; u == nil || t != nil && t.Done == 0 {
		return nil, 0
	}
	return &api.Undo{Possible: u.Possible, Limits: u.Limits, Keep: r.undoTime()}, u.ID
}

// undoTime is api.Undo.Keep.
func (r *request) undoTime() int64 {
	if stats := r.trash().Stats(); stats.Enabled {
		return stats.Keep
	}
	return 0
}

// offerUndo sets api.UndoHeader after an action that has removed something.
func (r *request) offerUndo(before trashMark) {
	closes := slices.Contains([]string{ops.CloseConnection.ID, ops.CloseUserConnections.ID, ops.CloseStreamConnection.ID}, r.op.ID)
	if closes && r.review.Lost == 0 { // requeued messages can be at risk, but the close removes none
		return
	}
	u, id := r.reviewedUndo()
	inPath := api.UndoStep{
		VHost: r.vars["vhost"], Source: cmp.Or(r.vars["queue"], r.vars["exchange"], r.vars["name"]),
		Held: r.vars["exchange"] != "", ID: id,
	}
	switch {
	case u == nil:
		u = r.observedUndo(before)
	case !u.Possible:
	case r.undoStep != nil:
		u.Steps = []api.UndoStep{*r.undoStep}
	case id != 0:
		u.Steps = []api.UndoStep{inPath}
		r.addPredictedSteps(u, before, func(e broker.Effect) bool { return !e.Deleted && e.Name != inPath.Source })
	case r.op.ID == ops.DeleteMessages.ID, r.op.ID == ops.DeleteHeld.ID:
		inPath.Reason = "purged"
		inPath.Since, inPath.Until = secondOf(before.at), secondOf(time.Now())
		u.Steps = []api.UndoStep{inPath}
	default:
		r.addPredictedSteps(u, before, func(broker.Effect) bool { return true })
		u.Limits = append(u.Limits, onlyMessagesReturn)
	}
	if u != nil {
		r.Response.Header.SetBytesV(api.UndoHeader, encodeUndo(u))
	}
}

const onlyMessagesReturn = "A restore returns only the messages. First correct the cause of their loss."

// addPredictedSteps sets no end, because these messages can leave long after the action.
func (r *request) addPredictedSteps(u *api.Undo, before trashMark, selects func(broker.Effect) bool) {
	effects, _ := r.review.Effects()
	for _, e := range effects {
		held := e.Kind == "exchange"
		if e.Lost.Total()+e.AtRisk > 0 && (held || e.Kind == "queue") && selects(e) {
			u.Steps = append(u.Steps, api.UndoStep{VHost: e.VHost, Source: e.Name, Held: held, Since: secondOf(before.at)})
		}
	}
}

// observedUndo finds the messages that an action has pushed into the trash. It needs no forecast, which
// a move and a change of policies make only on request.
func (r *request) observedUndo(before trashMark) *api.Undo {
	u := &api.Undo{Keep: r.undoTime()}
	transfer := r.preview.Transfer
	setsPolicies := strings.Contains(r.path, "policies/") || r.op.Body == ops.DefinitionsBody
	if !setsPolicies && (transfer == nil || transfer.Dropped == 0) {
		return nil
	}
	var entries []broker.TrashEntry
	if r.markTrash().received != before.received { // a list visits the whole trash
		entries = r.readableTrash(broker.TrashFilter{Since: before.at.UnixMilli()})
	}
	to, named := r.parsed["to"].(string) // a replay can reach any queue
	for _, e := range entries {
		step := api.UndoStep{VHost: e.VHost, Source: e.Name, Reason: e.Reason.String(), Since: secondOf(before.at)}
		overflowed := transfer != nil && step.Reason == "max_length" && (!named || e.Name == to)
		if (overflowed || e.PushedOut()) && !e.SourceDeleted {
			u.Steps = append(u.Steps, step)
		}
	}
	slices.SortFunc(u.Steps, func(a, b api.UndoStep) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Reason, b.Reason))
	})
	u.Steps = slices.Compact(u.Steps)
	u.Possible = len(u.Steps) > 0
	switch {
	case u.Possible:
		u.Limits = []string{onlyMessagesReturn}
	case transfer != nil:
		u.Limits = []string{"The dropped messages were not found in the trash. A dead-letter queue may have them."}
	default:
		return nil
	}
	return u
}

func secondOf(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// encodeUndo drops the steps that do not fit. The JSON is ASCII, because browsers read a header as Latin-1.
func encodeUndo(u *api.Undo) (header []byte) {
	all := u.Steps
	for n := min(len(all), maxUndoSteps); ; n-- {
		u.Steps, u.Omitted = all[:n], len(all)-n
		header = header[:0]
		for _, unit := range utf16.Encode([]rune(string(jsonview.Encode(nil, u, nil)))) {
			if unit < unicode.MaxASCII {
				header = append(header, byte(unit))
			} else {
				header = fmt.Appendf(header, `\u%04x`, unit)
			}
		}
		if len(header) <= maxUndoBytes || n <= 1 {
			return header
		}
	}
}
