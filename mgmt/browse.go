package mgmt

import (
	"encoding/base64"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// scanTime ends a page of messages early. Its cursor continues the scan.
const scanTime = 2 * time.Second

// browseMessages shows a page of a queue's messages. Nothing changes by it.
func browseMessages(r *request, input input[ops.BrowseQuery]) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	a, g, err := r.browse(in, q.IsStream())
	if err != nil {
		return err
	}
	return r.browseWith((*broker.Conn).Browse, in, a, g)
}

// browser is Conn.Browse or a method like it.
type browser func(*broker.Conn, *broker.Browse, func(*broker.Browsed) bool) (broker.Page, *broker.Error)

func (r *request) browseWith(browse browser, in *ops.BrowseQuery, a *broker.Browse, g *getter) error {
	page := api.Browse{Messages: []api.Browsed{}, ByCause: in.SourceQueue != nil || in.Reason != nil}
	return r.act(func(c *broker.Conn) error {
		now, size, taken := time.Now().UnixMilli(), 0, 0
		var bad error
		p, e := browse(c, a, func(m *broker.Browsed) bool {
			var v api.Browsed
			if v, bad = g.browsed(c, m, now); bad != nil {
				return false
			}
			page.Messages = append(page.Messages, v)
			size += len(v.Payload) + len(m.RecordKey)
			taken += textCopies*(len(v.Payload)+len(m.RecordKey)) + messageCost
			return size < maxGetBytes && r.room(taken)
		})
		switch {
		case e != nil && e.Kind == broker.ResourceError:
			return failed(ops.Internal, 500, "internal_server_error", e.Text)
		case e != nil:
			return refusal(e)
		case bad != nil:
			return bad
		}
		page.Scanned, page.More = p.Scanned, p.More
		page.Cursor, page.Selection = p.Next.String(), p.Selection.String()
		page.Stream = streamPageOf(p.Stream)
		return r.ok(page)
	})
}

// browse reads the query.
func (r *request) browse(in *ops.BrowseQuery, stream bool) (*broker.Browse, *getter, error) {
	a := &broker.Browse{Queue: r.vars["queue"], Limit: in.Count, Scan: in.Scan, Time: scanTime}
	stage := broker.StageReady
	if in.State != nil && *in.State != "" {
		var ok bool
		if stage, ok = broker.ParseStage(*in.State); !ok {
			return nil, nil, badRequest("state must be ready, unacked, delayed, retrying or retained, or stored for a stream")
		}
	}
	if stream && stage == broker.StageReady { // as in messages_ready
		stage = broker.StageStored
	}
	a.From = broker.Before(stage)
	if in.Cursor != "" {
		c, err := broker.ParseCursor(in.Cursor)
		switch {
		case err != nil:
			return nil, nil, badRequest(err.Error())
		case in.State != nil && c.Stage != stage:
			return nil, nil, badRequest("the cursor belongs to a different state")
		}
		a.From = c
	}
	var skip int
	var err error
	if stream {
		a.Start, err = parseStreamStart(in.Offset.Text(), time.Now())
	} else if in.Offset.Present {
		skip, err = ops.ParseNumber("offset", in.Offset.Text(), 0, 1<<40)
	}
	if err != nil {
		return nil, nil, err
	}
	a.Skip = uint64(skip)
	g := &getter{truncate: *in.Truncate}
	switch in.Encoding {
	case "", "auto":
	case "base64":
		g.base64 = true
	default:
		return nil, nil, badRequest("Unsupported encoding. Please use auto or base64.")
	}
	if in.RecordKey != nil && !stream {
		return nil, nil, badRequest("only the messages of a stream have a record_key; use routing_key or header")
	}
	a.Match, err = queryFilter(in)
	return a, g, err
}

// browsed shows one message. It copies what it keeps.
func (g *getter) browsed(c *broker.Conn, m *broker.Browsed, now int64) (api.Browsed, error) {
	v := api.Browsed{
		Sequence: m.Seq, State: m.Stage.String(), PayloadBytes: m.Size, Redelivered: m.Redelivered, DeliveryCount: m.Deliveries,
		PayloadEncoding: "string", Properties: noArguments, Removal: g.removal,
	}
	if m.Since != 0 {
		age := max(now-m.Since, 0)
		v.Age = &age
	}
	v.ExpiresAt, v.DueAt = m.Expiry, m.Due
	if !m.Stage.Scheduled() {
		v.DueAt = 0
	}
	if m.Stage == broker.StageStored {
		v.StoredAt = m.Since
	}
	if h := m.Holder; h != nil {
		v.Unacked = holderOf(h, now)
	}
	if m.Msg == nil {
		v.Unreadable = true
		return v, nil
	}
	props, err := propertiesFor(c, m.Msg)
	if err != nil {
		return v, err
	}
	v.Exchange, v.RoutingKey, v.Properties = string(m.Msg.Exchange()), string(m.Msg.Key()), props
	v.Payload, v.PayloadEncoding = g.payload(m.Msg.Body())
	v.Tombstone = m.Tombstone
	if m.HasRecordKey {
		key, encoding := (&getter{truncate: -1}).payload([]byte(m.RecordKey))
		v.RecordKey, v.RecordKeyEncoding = &key, encoding
	}
	return v, nil
}

// propertiesFor is a message's properties as JSON shows them, in memory of their own.
func propertiesFor(c *broker.Conn, m *message.Message) (map[string]any, error) {
	p, err := c.Properties(m)
	if err != nil {
		return nil, fmt.Errorf("read a message's properties: %w", err)
	}
	p.Headers = p.Headers.Clone()
	for _, f := range p.Texts() {
		*f.Value = strings.Clone(*f.Value)
	}
	return propertyMap(&p), nil
}

// payload is a body as the query asks for it.
func (g *getter) payload(body []byte) (text, encoding string) {
	if g.truncate >= 0 && g.truncate < len(body) {
		body = body[:g.truncate]
	}
	if g.base64 || !utf8.Valid(body) {
		return base64.StdEncoding.EncodeToString(body), "base64"
	}
	return string(body), "string"
}

func holderOf(h *broker.Holder, now int64) *api.Unacked {
	return &api.Unacked{
		Connection: h.Connection.Name, Channel: h.Channel, User: h.User, ConsumerTag: h.Consumer, DeliveryTag: h.Tag,
		Age: max(now-h.At, 0),
	}
}

// listUnacked shows who holds a queue's messages, those first that were delivered first.
func listUnacked(r *request, input input[ops.UnackedQuery]) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	list := []api.UnackedMessage{}
	return r.act(func(c *broker.Conn) error {
		now := time.Now().UnixMilli()
		e := c.Unacked(r.vars["queue"], in.Count, func(m *broker.Browsed) {
			list = append(list, api.UnackedMessage{
				Unacked: *holderOf(m.Holder, now), Sequence: m.Seq, Redelivered: m.Redelivered, PayloadBytes: m.Size,
			})
		})
		if e != nil {
			return refusal(e)
		}
		return r.ok(list)
	})
}
