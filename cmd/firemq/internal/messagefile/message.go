// Package messagefile writes messages as lines of JSON, and reads them back after people and their
// tools have edited the file. docs/cli.md describes the format.
package messagefile

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
)

// The values of the property DeliveryMode.
const (
	Transient  = 1
	Persistent = 2
)

// Message is one message of a file.
type Message struct {
	Exchange, RoutingKey string
	Properties           table.Properties
	Body                 []byte

	// These describe a delivery. They are written, but not read.
	Redelivered bool
	Offset      *uint64 // in a stream

	Line int // on which it starts; set by Read
}

// record is the JSON form of a Message. It has one of Body and BodyBase64.
type record struct {
	Body        any            `json:"body,omitempty"`
	BodyBase64  *[]byte        `json:"body_base64,omitempty"`
	Exchange    text           `json:"exchange"`
	RoutingKey  text           `json:"routing_key"`
	Redelivered bool           `json:"redelivered"`
	Offset      *uint64        `json:"offset,omitempty"`
	Properties  properties     `json:"properties"`
	Headers     map[string]any `json:"headers"`
	HeaderTypes map[string]any `json:"header_types,omitempty"`
	Transient   bool           `json:"transient,omitempty"`
}

// properties has the keys of the FireMQ protocol, and AMQP's cluster ID.
type properties struct {
	ContentType     text    `json:"content_type,omitempty"`
	ContentEncoding text    `json:"content_encoding,omitempty"`
	CorrelationID   text    `json:"correlation_id,omitempty"`
	ReplyTo         text    `json:"reply_to,omitempty"`
	Expiration      *uint64 `json:"expiration,omitempty"` // ms
	MessageID       text    `json:"message_id,omitempty"`
	Timestamp       *uint64 `json:"timestamp,omitempty"` // seconds since the Unix epoch
	Type            text    `json:"type,omitempty"`
	UserID          text    `json:"user_id,omitempty"`
	AppID           text    `json:"app_id,omitempty"`
	Priority        *uint8  `json:"priority,omitempty"`
	ClusterID       text    `json:"cluster_id,omitempty"`
}

// The JSON keys of record and properties, for the correction of mistakes.
var (
	recordKeys = []string{
		"body", "body_base64", "exchange", "routing_key", "redelivered", "offset", "properties",
		"headers", "header_types", "transient",
	}
	propertyKeys = []string{
		"content_type", "content_encoding", "correlation_id", "reply_to", "expiration", "message_id",
		"timestamp", "type", "user_id", "app_id", "priority", "cluster_id",
	}
)

// text is a name or property in which the bytes that are not UTF-8 are escaped, as in the FireMQ protocol.
type text string

func escape(s string) text { return text(new(fmq1.Escaper).EscapeText([]byte(s))) }

func (t text) unescape() string { return string(new(fmq1.Escaper).UnescapeText([]byte(t))) }

// textField connects a string of a record to that of a Message.
type textField struct {
	name    string
	has     table.Present // 0 unless it is a property
	written *text
	value   *string
}

func textFields(r *record, m *Message) []textField {
	j, p := &r.Properties, &m.Properties
	return []textField{
		{"exchange", 0, &r.Exchange, &m.Exchange},
		{"routing_key", 0, &r.RoutingKey, &m.RoutingKey},
		{"content_type", table.HasContentType, &j.ContentType, &p.ContentType},
		{"content_encoding", table.HasContentEncoding, &j.ContentEncoding, &p.ContentEncoding},
		{"correlation_id", table.HasCorrelationID, &j.CorrelationID, &p.CorrelationID},
		{"reply_to", table.HasReplyTo, &j.ReplyTo, &p.ReplyTo},
		{"message_id", table.HasMessageID, &j.MessageID, &p.MessageID},
		{"type", table.HasType, &j.Type, &p.Type},
		{"user_id", table.HasUserID, &j.UserID, &p.UserID},
		{"app_id", table.HasAppID, &j.AppID, &p.AppID},
		{"cluster_id", table.HasClusterID, &j.ClusterID, &p.ClusterID},
	}
}

// Encode returns the message as a line of JSON.
func (m *Message) Encode() ([]byte, error) {
	p := &m.Properties
	r := record{Redelivered: m.Redelivered, Offset: m.Offset, Transient: p.DeliveryMode != Persistent}
	for _, f := range textFields(&r, m) {
		*f.written = escape(*f.value)
	}
	if ms, err := strconv.ParseInt(p.Expiration, 10, 64); err == nil {
		r.Properties.Expiration = new(uint64(ms))
	}
	if p.Has&table.HasTimestamp != 0 {
		r.Properties.Timestamp = &p.Timestamp
	}
	if p.Has&table.HasPriority != 0 {
		r.Properties.Priority = &p.Priority
	}
	r.Headers, r.HeaderTypes = encodeTable(p.Headers)
	if utf8.Valid(m.Body) {
		r.Body = string(m.Body)
	} else {
		r.BodyBase64 = &m.Body
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(r)
	return b.Bytes(), err
}
