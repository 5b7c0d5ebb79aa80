package mgmt

import (
	"cmp"
	"encoding/base64"
	"unicode/utf8"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/session/mqtt"
)

func listRetained(r *request, input input[ops.RetainedQuery]) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	if !r.common.Page.Present { // unlike RabbitMQ's lists, this one is always paged
		r.common.Page = ops.Raw[int]{Value: "1", Present: true}
	}
	return r.act(func(c *broker.Conn) error {
		found, e := hub.FindRetained(c, cmp.Or(in.TopicFilter, "#"))
		if e != nil {
			return refusal(e)
		}
		view := func(m *mqtt.Retained, need jsonview.Parts) api.RetainedMessage {
			shown := api.RetainedMessage{
				Topic: m.Topic(), VHost: c.VHost(), QoS: int(m.QoS()), ClientID: m.ClientID(),
				ExpiresAt: m.Expires(), PayloadBytes: len(m.Payload()),
			}
			if need&jsonview.PartProperties != 0 {
				shown.Payload, shown.PayloadEncoding = preview(m.Payload(), *in.Truncate)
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

func deleteRetained(r *request, input input[ops.RetainedSelection]) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		deleted, refused, e := hub.DeleteRetained(c, in.TopicFilter)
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
