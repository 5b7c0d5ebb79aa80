package ctl

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// maxPeek is the most messages that the API returns for one request.
const maxPeek = 10_000

// peek returns the first messages of a queue in the format of the /get endpoint. It browses, because
// /get requeues, which counts towards the queue's delivery limit.
func (x *ctl) peek(queue string, count int) ([]byte, error) {
	if count < 0 || count > maxPeek {
		count = maxPeek
	}
	var page api.Browse
	if err := x.api().Read(ops.BrowseQueue.With(ops.BrowseQuery{Count: max(count, 1)}, x.vhost, queue), &page); err != nil {
		return nil, err
	}
	var depth struct {
		Ready int `json:"messages_ready"`
	}
	if err := x.api().Read(ops.GetQueue.At(x.vhost, queue).Columns("messages_ready"), &depth); err != nil {
		return nil, err
	}
	list := []api.Message{}
	for i, m := range page.Messages[:min(count, len(page.Messages))] {
		if m.Unreadable {
			return nil, fmt.Errorf("the broker cannot read message %d from disk; see its log", m.Sequence)
		}
		list = append(list, api.Message{
			PayloadBytes: m.PayloadBytes, Redelivered: m.Redelivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey,
			MessageCount: max(depth.Ready-i-1, 0), Properties: m.Properties,
			Payload: m.Payload, PayloadEncoding: m.PayloadEncoding,
		})
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	err := e.Encode(list)
	return out.Bytes(), err
}
