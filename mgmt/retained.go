package mgmt

import (
	"cmp"
	"encoding/base64"
	"unicode/utf8"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/session/mqtt"
)

// The payload bytes that a list shows of each retained message.
const (
	retainedPreview    = 256
	maxRetainedPreview = 16 << 10
)

func listRetained(r *request) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	truncate, err := r.number("truncate", retainedPreview, 0, maxRetainedPreview)
	if err != nil {
		return err
	}
	if !r.has("page") { // unlike RabbitMQ's lists, this one is always paged
		r.QueryArgs().Set("page", "1")
	}
	return r.act(func(c *broker.Conn) error {
		found, e := hub.FindRetained(c, cmp.Or(r.query("topic_filter"), "#"))
		if e != nil {
			return refusal(e)
		}
		view := func(m *mqtt.Retained, need jsonview.Parts) api.RetainedMessage {
			shown := api.RetainedMessage{
				Topic: m.Topic(), VHost: c.VHost(), QoS: int(m.QoS()), ClientID: m.ClientID(),
				ExpiresAt: m.Expires(), PayloadBytes: len(m.Payload()),
			}
			if need&jsonview.PartProperties != 0 {
				shown.Payload, shown.PayloadEncoding = preview(m.Payload(), truncate)
			}
			return shown
		}
		all := listing[mqtt.Retained, api.RetainedMessage]{all: found.All(), count: found.Len(), at: found.At, name: (*mqtt.Retained).Topic, view: view}
		return all.named("topic", true).respond(r)
	})
}

// preview returns at most limit bytes of a payload. Text is not cut inside a character.
func preview(payload []byte, limit int) (text, encoding string) {
	end := min(limit, len(payload))
	whole := end
	for whole > max(0, end-utf8.UTFMax+1) && whole < len(payload) && !utf8.RuneStart(payload[whole]) {
		whole--
	}
	if utf8.Valid(payload[:whole]) {
		return string(payload[:whole]), "string"
	}
	return base64.StdEncoding.EncodeToString(payload[:end]), "base64"
}

func deleteRetained(r *request) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	b, err := r.body()
	if err != nil {
		return err
	}
	if err := cmp.Or(known(b, "topic_filter"), b.Require("topic_filter")); err != nil {
		return err
	}
	filter, err := b.Text("topic_filter")
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		deleted, refused, e := hub.DeleteRetained(c, filter)
		r.preview.Retained = &api.RetainedDeletion{Deleted: r.review.Lost, Refused: refused}
		if e != nil {
			return refusal(e)
		}
		select {
		case <-c.State().Settled():
		case <-r.s.ctx.Done(): // carryOut reports that the change may be lost
		}
		return r.ok(api.RetainedDeletion{Deleted: deleted, Refused: refused})
	})
}
