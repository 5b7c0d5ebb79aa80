package mgmt

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/httpd"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// Bounds of one get, felt as fewer messages than were asked for.
const (
	maxGetMessages = 10_000
	maxGetBytes    = 64 << 20
)

// What a message in an answer takes, about: its payload and again in the answer, and what is around it.
const (
	textCopies  = 2
	messageCost = 1 << 10
)

// confirmWait is how long a publish waits for its confirm before it fails.
const confirmWait = 30 * time.Second

// rateWait is how long a publish waits for a limit on the publish rate before it fails.
const rateWait = 3 * time.Second

// outcome is the Sink of a channel that publishes one message.
type outcome struct {
	returned bool               // written before a value is sent on settled
	settled  chan *broker.Error // one value: nil for a confirm
}

func (o *outcome) Deliver(*broker.Delivery)                  {}
func (o *outcome) Confirm(uint64, bool)                      { o.settled <- nil }
func (o *outcome) Nack(_ uint64, e *broker.Error)            { o.settled <- e }
func (o *outcome) Return(uint64, *message.Message)           { o.returned = true }
func (o *outcome) Cancelled(*broker.Consumer, *broker.Error) {}
func (o *outcome) Committed()                                {}
func (o *outcome) Answer([]byte)                             {}

func publish(r *request, input input[ops.NewMessage]) error {
	_, err := input.object()
	if err != nil {
		return err
	}
	x, err := r.exchangeOf()
	if err != nil {
		return notFound(ops.ExchangeNotFound, "exchange_not_found")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	if err := shortName("routing key", in.RoutingKey); err != nil {
		return err
	}
	payload, err := payloadOf(in.Payload, in.PayloadEncoding)
	if err != nil {
		return err
	}
	props, err := propertiesOf(in.Properties.Value)
	if err != nil {
		return err
	}
	return r.publishConfirmed("", func(c *broker.Conn) (*broker.Publish, error) {
		return c.NewPublish(props, x.Name, in.RoutingKey, payload), nil
	})
}

// publishConfirmed publishes the message that build returns, and responds whether it was routed.
// Unless onlyQueue is empty, it replaces the routing.
func (r *request) publishConfirmed(onlyQueue string, build func(*broker.Conn) (*broker.Publish, error)) error {
	if r.s.opt.Broker.Alarmed() {
		return r.unavailable("The broker is low on memory or disk: publishing is blocked")
	}
	out := &outcome{settled: make(chan *broker.Error, 1)}
	return r.act(func(c *broker.Conn) error {
		ch, e := c.Open(1, out)
		if e != nil {
			return refusal(e)
		}
		defer ch.Close()
		if e := ch.Confirms(); e != nil {
			return refusal(e)
		}
		ctx, cancel := context.WithTimeout(r.s.ctx, rateWait)
		defer cancel()
		if e := c.AwaitLimits(ctx); e != nil {
			return r.unavailable(e.Text)
		}
		p, err := build(c)
		if err != nil {
			return err
		}
		p.Seq, p.Mandatory = 1, true
		if onlyQueue == "" {
			e = ch.Publish(p)
		} else {
			e = ch.ImportTo([]byte(onlyQueue), p)
		}
		if e == nil {
			_, e = c.EndTurn()
		}
		if e == broker.ErrNoSpace || e != nil && e.Kind == broker.ResourceError && c.Limits().Active() {
			return r.unavailable(e.Text)
		}
		if e != nil {
			if e.Kind == broker.AccessRefused {
				return refusal(e)
			}
			return badRequest(replyText(e)).as(refusal(e).code).ifMissing(ops.ExchangeNotFound)
		}
		select {
		case e = <-out.settled:
		case <-r.s.ctx.Done():
			return r.unavailable("the broker is stopping; the message may be lost")
		case <-time.After(confirmWait):
			return fmt.Errorf("no confirm within %s", confirmWait)
		}
		if e != nil {
			return badRequest("rejected Unable to publish message. Check queue limits.").as(ops.Rejected)
		}
		return r.ok(ops.Routed{Routed: !out.returned})
	})
}

// replyText is an error with AMQP's code in front.
func replyText(e *broker.Error) string {
	code := "541 INTERNAL_ERROR"
	switch e.Kind {
	case broker.NotFound:
		code = "404 NOT_FOUND"
	case broker.AccessRefused:
		code = "403 ACCESS_REFUSED"
	case broker.ResourceLocked:
		code = "405 RESOURCE_LOCKED"
	case broker.PreconditionFailed:
		code = "406 PRECONDITION_FAILED"
	case broker.ResourceError:
		code = "506 RESOURCE_ERROR"
	}
	return code + " - " + e.Text
}

func payloadOf(payload, payloadEncoding ops.Raw[string]) ([]byte, error) {
	encoding, ok := payloadEncoding.Value.(string)
	if !ok && payloadEncoding.Value != nil {
		return nil, badRequest([]string{"not_string", "payload_encoding"})
	}
	text, ok := payload.Value.(string)
	if !ok {
		return nil, badRequest("payload_not_string")
	}
	switch encoding {
	case "string":
		return []byte(text), nil
	case "base64":
		p, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, badRequest([]string{"not_base64", text})
		}
		return p, nil
	}
	return nil, badRequest([]string{"unsupported_encoding", encoding})
}

// propertiesOf reads message properties; unknown ones are ignored.
func propertiesOf(v any) (*table.Properties, error) {
	p := new(table.Properties)
	var m map[string]any
	switch v := v.(type) {
	case map[string]any:
		m = v
	case []any:
		if len(v) > 0 {
			return nil, badRequest([]string{"not_json_object", "properties"})
		}
	default:
		return nil, badRequest([]string{"not_json_object", "properties"})
	}
	b := body(m)
	for _, f := range p.Texts() {
		if m[f.Name] == nil {
			continue
		}
		s, ok := m[f.Name].(string)
		if !ok {
			return nil, badRequest([]string{"not_string", f.Name})
		}
		if len(s) > 255 {
			return nil, badRequestf("property %s is longer than 255 bytes", f.Name)
		}
		*f.Value = s
		p.Has |= f.Bit
	}
	for name, set := range map[string]func(uint64){
		"delivery_mode": func(n uint64) { p.DeliveryMode, p.Has = uint8(n), p.Has|table.HasDeliveryMode },
		"priority":      func(n uint64) { p.Priority, p.Has = uint8(n), p.Has|table.HasPriority },
		"timestamp":     func(n uint64) { p.Timestamp, p.Has = n, p.Has|table.HasTimestamp },
	} {
		switch v := m[name].(type) {
		case nil:
			continue
		case json.Number:
			n, err := strconv.ParseInt(v.String(), 10, 64)
			if err != nil {
				return nil, badRequest([]string{"not_int", name})
			}
			set(uint64(n))
		default:
			return nil, badRequest([]string{"not_int", name})
		}
	}
	if m["headers"] != nil {
		headers, err := b.Table("headers")
		if err != nil {
			return nil, err
		}
		p.Headers, p.Has = headers, p.Has|table.HasHeaders
	}
	return p, nil
}

// propertyMap is a message's properties as JSON shows them.
func propertyMap(p *table.Properties) map[string]any {
	m := make(map[string]any)
	for _, f := range p.Texts() {
		if p.Has&f.Bit != 0 {
			m[f.Name] = *f.Value
		}
	}
	if p.Has&table.HasDeliveryMode != 0 {
		m["delivery_mode"] = int(p.DeliveryMode)
	}
	if p.Has&table.HasPriority != 0 {
		m["priority"] = int(p.Priority)
	}
	if p.Has&table.HasTimestamp != 0 {
		m["timestamp"] = p.Timestamp
	}
	if p.Has&table.HasHeaders != 0 {
		m["headers"] = argumentMap(p.Headers)
	}
	return m
}

// ackModes say what becomes of messages that were got.
var ackModes = map[string]struct{ noAck, requeue bool }{
	"ack_requeue_true":     {false, true},
	"ack_requeue_false":    {true, false},
	"reject_requeue_true":  {false, true},
	"reject_requeue_false": {false, false},
}

// getter is the query of a get.
type getter struct {
	count, truncate int
	base64          bool
	noAck, requeue  bool
	failed          bool // the requeue counts as a failed delivery

	removal *api.Removal // of the current message, while the trash is browsed
}

func getterOf(in *ops.Fetch) (g getter, err error) {
	mode, ok := ackModes[in.AckMode]
	if !ok {
		return g, badRequestf("Invalid ackmode value: %s. Valid values are: ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false", in.AckMode)
	}
	g.noAck, g.requeue = mode.noAck, mode.requeue
	g.failed = in.AckMode == "reject_requeue_true"
	g.count = in.Count
	if g.count < 0 || g.count > maxGetMessages {
		g.count = maxGetMessages
	}
	g.truncate = *in.Truncate
	switch in.Encoding {
	case "auto":
	case "base64":
		g.base64 = true
	default:
		return g, badRequest("Unsupported encoding. Please use auto or base64.")
	}
	return g, nil
}

func getMessages(r *request, input input[ops.Fetch]) error {
	_, err := input.object()
	if err != nil {
		return err
	}
	if _, err := r.queueOf(); err != nil {
		return notFound(ops.QueueNotFound, "queue_not_found")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	g, err := getterOf(in)
	if err != nil {
		return err
	}
	list := []api.Message{}
	return r.act(func(c *broker.Conn) error {
		ch, e := c.Open(1, &outcome{})
		if e != nil {
			return refusal(e)
		}
		defer ch.Close() // puts back what is not settled
		if !r.room(httpd.FreeBytes + 1) {
			return r.busy()
		}
		var last uint64
		size, taken := 0, 0
		for len(list) < g.count && size < maxGetBytes && r.room(taken) {
			var bad error
			ok, e := ch.Get(r.vars["queue"], g.noAck, func(d *broker.Delivery, remaining int) {
				last = d.Tag
				size += len(d.Msg.Body())
				var m api.Message
				if m, bad = g.message(c, d, remaining); bad == nil {
					taken += textCopies*len(m.Payload) + messageCost
					list = append(list, m)
				}
			})
			if (e != nil || bad != nil) && len(list) > 0 && !g.requeue {
				break // those that were got would be lost
			}
			switch {
			case e != nil && e.Kind == broker.ResourceLocked:
				return badRequest(replyText(e)).as(ops.QueueLocked)
			case e != nil:
				return refusal(e)
			case bad != nil:
				return bad
			}
			if !ok {
				break
			}
		}
		if last > 0 && !g.noAck {
			settle := ch.Nack
			if g.failed {
				settle = ch.Fail
			}
			if e := settle(0, true, g.requeue); e != nil {
				return refusal(e)
			}
			if e := ch.Settle(); e != nil {
				return refusal(e)
			}
		}
		if g.requeue {
			return r.ok(list)
		}
		r.put(fasthttp.StatusOK, jsonview.Encode(nil, list, jsonview.ParseColumns(r.common.Columns))) // they are in no queue any more
		return nil
	})
}

// message shows one delivery. It copies what it keeps.
func (g *getter) message(c *broker.Conn, d *broker.Delivery, remaining int) (api.Message, error) {
	props, err := propertiesFor(c, d.Msg)
	if err != nil {
		return api.Message{}, err
	}
	m := api.Message{
		PayloadBytes: len(d.Msg.Body()), Redelivered: d.Redelivered, Exchange: string(d.Msg.Exchange()), RoutingKey: string(d.Msg.Key()),
		MessageCount: remaining, Properties: props,
	}
	m.Payload, m.PayloadEncoding = g.payload(d.Msg.Body())
	return m, nil
}
