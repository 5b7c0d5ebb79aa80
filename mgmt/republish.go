package mgmt

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strconv"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/headerpatch"
)

// republish publishes an edited copy of a message. The request has only the edits, because JSON loses
// the types of headers, and a client may have seen only the start of the body.
func republish(r *request, input input[ops.EditedCopy]) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	err = cmp.Or(shortName("exchange", in.Exchange), shortName("routing key", in.RoutingKey))
	if err != nil {
		return err
	}
	r.auditDetails = []any{"sequence", in.Sequence.Value, "exchange", in.Exchange}
	var onlyQueue string
	if in.KeepRouting {
		onlyQueue = in.RoutingKey
		if exchangeSegment(in.Exchange) != "" || onlyQueue == "" {
			return badRequest("to keep the routing, name a queue: use the exchange amq.default, and the queue as the routing key")
		}
	}
	return r.publishConfirmed(onlyQueue, func(c *broker.Conn) (*broker.Publish, error) {
		original, err := findOriginal(c, q, in)
		if err != nil {
			return nil, err
		}
		defer original.Release()
		unedited, err := c.Properties(original)
		if err != nil {
			return nil, fmt.Errorf("read a message's properties: %w", err)
		}
		props, err := patchProperties(&unedited, in.Properties.Value)
		if err != nil {
			return nil, err
		}
		payload := original.Body()
		if in.Payload.Present {
			payload, err = payloadOf(in.Payload, in.PayloadEncoding)
			if err != nil {
				return nil, err
			}
		}
		if in.KeepRouting {
			return c.NewEditedCopy(original, props, string(original.Exchange()), string(original.Key()), payload), nil
		}
		return c.NewEditedCopy(original, props, exchangeSegment(in.Exchange), in.RoutingKey, payload), nil
	})
}

// findOriginal returns a reference to the message that a request names. Its number alone could name
// another message after a restart, or in a new queue of the same name.
func findOriginal(c *broker.Conn, q *broker.Queue, in *ops.EditedCopy) (*message.Message, error) {
	seq, badSequence := strconv.ParseUint(in.Sequence.String(), 10, 63)
	stage, validStage := broker.ParseStage(in.State.String())
	selection, badSelection := broker.ParseSelection(in.Selection.String())
	if badSequence != nil || !validStage || q.IsStream() && !in.StoredAt.Present || !q.IsStream() && badSelection != nil {
		return nil, badRequest("name the message with the sequence, state and selection of a browse response; a stream needs stored_at instead of selection")
	}
	a := &broker.Browse{
		Queue: q.Name(), From: broker.Before(stage), Limit: 1, Time: transferTime,
		Sequences: map[uint64]struct{}{seq: {}}, Start: &broker.StreamStart{Origin: broker.FromOffset, Value: seq},
	}
	var found *message.Message
	page, e := c.Browse(a, func(m *broker.Browsed) bool {
		if m.Seq == seq && m.Msg != nil && (!q.IsStream() || fmt.Sprint(m.Since) == in.StoredAt.String()) {
			found = m.Msg
			found.Retain(1)
		}
		return false
	})
	switch {
	case found != nil && page.Selection.SameRun(selection):
		return found, nil
	case found != nil:
		found.Release()
	case e != nil:
		return nil, refusal(e)
	}
	return nil, notFound(ops.MessageNotFound, fmt.Sprintf(
		"nothing was published: message %d was delivered or removed, or the broker has restarted; browse again", seq))
}

// patchProperties applies a JSON merge patch.
func patchProperties(old *table.Properties, v any) (*table.Properties, error) {
	patch, isObject := v.(map[string]any)
	headers, editsHeaders := patch["headers"].(map[string]any)
	if v != nil && !isObject || patch["headers"] != nil && !editsHeaders {
		return nil, badRequest("properties and their headers must be JSON objects")
	}
	if err := ops.CheckKeys(patch, append([]string{"headers"}, propertyNames...)); err != nil {
		return nil, err
	}
	merged := propertyMap(old)
	maps.Copy(merged, patch)
	hasHeaders := merged["headers"] != nil
	delete(merged, "headers")
	for name, most := range map[string]uint64{"delivery_mode": 2, "priority": math.MaxUint8, "timestamp": math.MaxInt64} {
		n, err := strconv.ParseUint(fmt.Sprint(merged[name]), 10, 64)
		if patch[name] != nil && (err != nil || n > most) {
			return nil, badRequestf("%s must be a number from 0 to %d", name, most)
		}
		if err == nil {
			merged[name] = json.Number(fmt.Sprint(int64(n))) // as propertiesOf reads it
		}
	}
	p, err := propertiesOf(merged)
	if err != nil || !hasHeaders {
		return p, err
	}
	edits, err := table.FromMap(headers)
	if err != nil {
		return nil, badRequestf("invalid headers: %v", err)
	}
	p.Headers = headerpatch.Apply(old.Headers, edits)
	p.Has |= table.HasHeaders
	return p, nil
}
