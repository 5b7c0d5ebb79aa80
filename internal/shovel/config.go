// Package shovel moves messages between AMQP 0-9-1 endpoints.
//
// A shovel is an ordinary client of both endpoints. It reaches its own broker through an in-memory
// connection, so permissions, alarms and confirms apply as they do to any other client.
// No error or status contains a password.
package shovel

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/mgmt/api"
)

// Component is the component of the runtime parameters that define shovels.
const Component = "shovel"

// Values of Config.deleteAfter that are not counts.
const (
	never       = -1
	queueLength = -2
)

const maxShortString = 255

// Config is a validated definition.
type Config struct {
	src, dest      endpoint
	confirm        bool
	prefetch       int
	reconnectDelay time.Duration // 0: the first failure terminates the shovel
	deleteAfter    int64
	consumerTag    string
	consumerArgs   amqp.Table

	overrides                                    []func(*amqp.Publishing)
	forwardHeaders, timestampHeader, keepRouting bool
}

type endpoint struct {
	uris          []*URI
	protocol      string
	queue         string
	exchange, key *string // nil: not set, whereas "" is the default exchange or the empty key
	queueArgs     amqp.Table
	predeclared   bool
}

// URIs returns the addresses of both endpoints.
func (c *Config) URIs() []*URI { return slices.Concat(c.src.uris, c.dest.uris) }

// legacyKeys are the names from before RabbitMQ 3.7, which exports can still contain.
var legacyKeys = map[string]string{
	"prefetch-count":       "src-prefetch-count",
	"delete-after":         "src-delete-after",
	"add-forward-headers":  "dest-add-forward-headers",
	"add-timestamp-header": "dest-add-timestamp-header",
	"publish-properties":   "dest-publish-properties",
}

// Parse validates the JSON value of a parameter. It opens no file or connection.
func Parse(value []byte) (*Config, error) {
	f := new(fields)
	if api.Decode(value, &f.rest) != nil || f.rest == nil {
		return nil, errors.New("the definition must be a JSON object")
	}
	for old, key := range legacyKeys {
		if v := f.take(old); f.rest[key] == nil {
			f.rest[key] = v
		}
	}
	c := &Config{
		src: f.endpoint("src"), dest: f.endpoint("dest"),
		confirm:         f.choice("ack-mode", "on-confirm", "on-publish", "no-ack") == "on-confirm",
		prefetch:        int(cmp.Or(f.number("src-prefetch-count", 1000, math.MaxUint16), math.MaxUint16)),
		reconnectDelay:  time.Duration(f.number("reconnect-delay", 5, math.MaxInt32)) * time.Second,
		consumerTag:     cmp.Or(valueOr(f.name("src-consumer-name"), ""), "shovel"),
		consumerArgs:    f.table("src-consumer-args"),
		forwardHeaders:  f.flag("dest-add-forward-headers"),
		timestampHeader: f.flag("dest-add-timestamp-header"),
		deleteAfter:     never,
	}
	if _, text := f.rest["src-delete-after"].(string); !text {
		c.deleteAfter = f.number("src-delete-after", never, math.MaxInt64)
	} else if f.choice("src-delete-after", "never", "queue-length") != "never" {
		c.deleteAfter = queueLength
	}
	if c.src.queue == "" && valueOr(c.src.exchange, "") == "" {
		f.fail("specify src-queue or src-exchange")
	}
	if c.keepRouting = f.flag("dest-keep-routing"); c.keepRouting {
		for _, u := range c.dest.uris {
			if u.OnlyQueue = c.dest.queue; !u.Local || u.OnlyQueue == "" {
				f.fail("dest-keep-routing requires dest-queue and a dest-uri without a host")
			}
		}
	}
	properties := &fields{rest: f.object("dest-publish-properties")}
	if c.overrides = properties.overrides(); properties.finish() != nil {
		f.fail("dest-publish-properties: %w", properties.err)
	}
	if err := f.finish(); err != nil {
		return nil, err
	}
	return c, nil
}

func (f *fields) endpoint(side string) endpoint {
	e := endpoint{
		protocol:    f.choice(side+"-protocol", "amqp091", "local"),
		queue:       valueOr(f.name(side+"-queue"), ""),
		exchange:    f.name(side + "-exchange"),
		key:         f.name(side + "-exchange-key"),
		queueArgs:   f.table(side + "-queue-args"),
		predeclared: f.flag(side + "-predeclared"),
	}
	if e.queue != "" && valueOr(e.exchange, "")+valueOr(e.key, "") != "" {
		f.fail("%s-queue cannot be combined with %[1]s-exchange or %[1]s-exchange-key", side)
	}
	value := f.take(side + "-uri")
	list, _ := value.([]any)
	if len(list) == 0 {
		list = []any{value}
	}
	for _, item := range list {
		text, _ := item.(string)
		u, err := ParseURI(text)
		if err != nil {
			f.fail("%s-uri: %w", side, err)
			break
		}
		u.Local = u.Local || e.protocol == "local" // RabbitMQ also ignores the host
		e.uris = append(e.uris, u)
	}
	return e
}

func (f *fields) overrides() (all []func(*amqp.Publishing)) {
	type message = amqp.Publishing
	for key, field := range map[string]func(*message) *string{
		"content_type":     func(m *message) *string { return &m.ContentType },
		"content_encoding": func(m *message) *string { return &m.ContentEncoding },
		"correlation_id":   func(m *message) *string { return &m.CorrelationId },
		"reply_to":         func(m *message) *string { return &m.ReplyTo },
		"expiration":       func(m *message) *string { return &m.Expiration },
		"message_id":       func(m *message) *string { return &m.MessageId },
		"type":             func(m *message) *string { return &m.Type },
		"user_id":          func(m *message) *string { return &m.UserId },
		"app_id":           func(m *message) *string { return &m.AppId },
	} {
		if v := f.name(key); v != nil {
			all = append(all, func(m *message) { *field(m) = *v })
		}
	}
	if n := f.number("delivery_mode", -1, 2); n >= 0 {
		all = append(all, func(m *message) { m.DeliveryMode = uint8(n) })
	}
	if n := f.number("priority", -1, math.MaxUint8); n >= 0 {
		all = append(all, func(m *message) { m.Priority = uint8(n) })
	}
	if n := f.number("timestamp", -1, math.MaxInt64); n >= 0 {
		all = append(all, func(m *message) { m.Timestamp = time.Unix(n, 0) })
	}
	return all
}

// fields consumes the keys of a JSON object and keeps the first error.
type fields struct {
	rest  map[string]any
	known []string
	err   error
}

func (f *fields) fail(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}

func (f *fields) finish() error {
	if len(f.rest) > 0 {
		// This replaces an earlier error, which a misspelt key can have caused.
		keys := slices.Sorted(maps.Keys(f.rest))
		if meant, ok := misspelt.Meant(keys[0], f.known); ok {
			f.err = fmt.Errorf("unsupported keys %q: did you mean %s?", keys, meant)
		}
		f.fail("unsupported keys %q", keys)
	}
	return f.err
}

func (f *fields) take(key string) any {
	f.known = append(f.known, key)
	defer delete(f.rest, key)
	return f.rest[key]
}

func (f *fields) name(key string) *string {
	v := f.take(key)
	if s, ok := v.(string); ok && len(s) <= maxShortString {
		return &s
	}
	if v != nil {
		f.fail("%s must be a string of at most %d bytes", key, maxShortString)
	}
	return nil
}

// choice returns the first of the choices by default.
func (f *fields) choice(key string, choices ...string) string {
	s := valueOr(f.name(key), choices[0])
	if !slices.Contains(choices, s) {
		f.fail("%s must be one of %q", key, choices)
	}
	return s
}

func (f *fields) flag(key string) bool {
	v := f.take(key)
	b, ok := v.(bool)
	if v != nil && !ok {
		f.fail("%s must be true or false", key)
	}
	return b
}

func (f *fields) number(key string, fallback, limit int64) int64 {
	v := f.take(key)
	if v == nil {
		return fallback
	}
	text, _ := v.(json.Number)
	n, err := text.Int64()
	if err != nil || n < 0 || n > limit {
		f.fail("%s must be an integer between 0 and %d", key, limit)
	}
	return n
}

func (f *fields) object(key string) map[string]any {
	v := f.take(key)
	if list, ok := v.([]any); v == nil || ok && len(list) == 0 { // RabbitMQ exports {} as []
		return nil
	}
	m, ok := v.(map[string]any)
	if !ok {
		f.fail("%s must be a JSON object", key)
	}
	return m
}

func (f *fields) table(key string) amqp.Table { return fieldValue(f.object(key)).(amqp.Table) }

// fieldValue converts decoded JSON to the types of a field table, in place.
func fieldValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		x, _ := v.Float64() // infinite if out of range
		return x
	case []any:
		for i := range v {
			v[i] = fieldValue(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = fieldValue(v[key])
		}
		return amqp.Table(v)
	}
	return v
}

func valueOr(s *string, fallback string) string {
	if s == nil {
		return fallback
	}
	return *s
}
