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
	"github.com/firemq/firemq/mgmt/internal/headerpatch"
)

// republish publishes an edited copy of a message. The request has only the edits, because JSON loses
// the types of headers, and a client may have seen only the start of the body.
func republish(r *request) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	b, err := r.body()
	if err != nil {
		return err
	}
	exchange, badExchange := b.Text("exchange")
	key, badKey := b.Text("routing_key")
	err = cmp.Or(
		known(b, "sequence", "state", "selection", "stored_at", "exchange", "routing_key", "properties", "payload", "payload_encoding"),
		b.Require("sequence", "exchange", "routing_key"),
		badExchange, badKey, shortName("exchange", exchange), shortName("routing key", key))
	if err != nil {
		return err
	}
	r.auditDetails = []any{"sequence", b["sequence"], "exchange", exchange}
	return r.publishConfirmed(func(c *broker.Conn) (*broker.Publish, error) {
		original, err := findOriginal(c, q, b)
		if err != nil {
			return nil, err
		}
		defer original.Release()
		unedited, err := c.Properties(original)
		if err != nil {
			return nil, fmt.Errorf("read a message's properties: %w", err)
		}
		props, err := patchProperties(&unedited, b["properties"])
		if err != nil {
			return nil, err
		}
		payload := original.Body()
		if _, edited := b["payload"]; edited {
			if payload, err = payloadOf(b); err != nil {
				return nil, err
			}
		}
		return c.NewEditedCopy(original, props, exchangeSegment(exchange), key, payload), nil
	})
}

// findOriginal returns a reference to the message that a request names. Its number alone could name
// another message after a restart, or in a new queue of the same name.
func findOriginal(c *broker.Conn, q *broker.Queue, b body) (*message.Message, error) {
	seq, badSequence := strconv.ParseUint(fmt.Sprint(b["sequence"]), 10, 63)
	stage, validStage := broker.ParseStage(fmt.Sprint(cmp.Or(b["state"], "ready")))
	selection, badSelection := broker.ParseSelection(fmt.Sprint(b["selection"]))
	if badSequence != nil || !validStage || q.IsStream() && b["stored_at"] == nil || !q.IsStream() && badSelection != nil {
		return nil, badRequest("name the message with the sequence, state and selection of a browse response; a stream needs stored_at instead of selection")
	}
	a := &broker.Browse{
		Queue: q.Name(), From: broker.Before(stage), Limit: 1, Time: transferTime,
		Sequences: map[uint64]struct{}{seq: {}}, Start: &broker.StreamStart{Origin: broker.FromOffset, Value: seq},
	}
	var found *message.Message
	page, e := c.Browse(a, func(m *broker.Browsed) bool {
		if m.Seq == seq && m.Msg != nil && (!q.IsStream() || fmt.Sprint(m.Since) == fmt.Sprint(b["stored_at"])) {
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
	return nil, failed(404, "not_found", fmt.Sprintf(
		"nothing was published: message %d was delivered or removed, or the broker has restarted; browse again", seq))
}

// patchProperties applies a JSON merge patch.
func patchProperties(old *table.Properties, v any) (*table.Properties, error) {
	patch, isObject := v.(map[string]any)
	headers, editsHeaders := patch["headers"].(map[string]any)
	if v != nil && !isObject || patch["headers"] != nil && !editsHeaders {
		return nil, badRequest("properties and their headers must be JSON objects")
	}
	if err := known(patch, append([]string{"headers"}, propertyNames...)...); err != nil {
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
