// Package linkdef parses and validates the definitions of shovels and federation upstreams. Validation
// opens no file or connection, and the package imports no AMQP client. No error contains a password.
package linkdef

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

// The components of the runtime parameters that define links.
const (
	ComponentShovel      = "shovel"
	ComponentUpstream    = "federation-upstream"
	ComponentUpstreamSet = "federation-upstream-set"
)

// The protocols of a shovel's endpoint.
const (
	AMQP091 = "amqp091"
	AMQP10  = "amqp10"
	Local   = "local" // AMQP 0-9-1 to the shovel's own broker
)

// Values of Shovel.DeleteAfter that are not counts.
const (
	Never       = -1
	QueueLength = -2
)

// Flow is how a link of any kind moves messages.
type Flow struct {
	Confirm        bool // acknowledge a message only after the destination has confirmed it
	Prefetch       int
	ReconnectDelay time.Duration // 0: the first failure terminates the link
	Lifetime       time.Duration // after which a connected shovel is complete; 0: no limit
}

// Shovel is a validated shovel.
type Shovel struct {
	Flow
	Source, Dest Endpoint
	DeleteAfter  int64
	ConsumerTag  string
	ConsumerArgs table.Table

	Overrides                                    []func(*table.Properties)
	ForwardHeaders, TimestampHeader, KeepRouting bool
	DiscardUnroutable                            bool

	Ignored []string // "key (reason)" for each key without effect
}

// Endpoint is the source or the destination of a shovel.
type Endpoint struct {
	URIs     []*URI
	Protocol string
	Address  string // AMQP 1.0 only, whereas the fields below are for AMQP 0-9-1

	Queue         string
	Exchange, Key *string // nil: not set, whereas "" is the default exchange or the empty key
	QueueArgs     table.Table
	Predeclared   bool
	// Declarations are a static shovel's. They are sent in order after each login and must not have
	// the no-wait flag. A source without Queue and Exchange consumes the queue that they declare last.
	Declarations []amqp.Method
}

// URIs returns the addresses of both endpoints.
func (c *Shovel) URIs() []*URI { return slices.Concat(c.Source.URIs, c.Dest.URIs) }

// checksRouting reports whether the shovel publishes to an exchange and learns of unroutable messages.
func (c *Shovel) checksRouting() bool {
	if c.Dest.Protocol == AMQP10 {
		return c.Confirm && strings.HasPrefix(c.Dest.Address, "/exchange")
	}
	return c.Confirm && c.Dest.Queue == ""
}

// legacyKeys are the names from before RabbitMQ 3.7, which exports can still contain.
var legacyKeys = map[string]string{
	"prefetch-count":       "src-prefetch-count",
	"delete-after":         "src-delete-after",
	"add-forward-headers":  "dest-add-forward-headers",
	"add-timestamp-header": "dest-add-timestamp-header",
	"publish-properties":   "dest-publish-properties",
}

// ParseShovel validates the JSON value of a shovel parameter.
func ParseShovel(value []byte) (*Shovel, error) {
	f, err := decodeFields(value)
	if err != nil {
		return nil, err
	}
	for old, key := range legacyKeys {
		v := f.take(old)
		if v != nil && f.rest[key] == nil {
			f.rest[key] = v
		}
	}
	c := &Shovel{
		Source: f.endpoint("src"), Dest: f.endpoint("dest"),
		Flow:            f.flow("src-prefetch-count", defaultFlow),
		ForwardHeaders:  f.flag("dest-add-forward-headers", false),
		TimestampHeader: f.flag("dest-add-timestamp-header", false),
	}
	c.readSource(f)
	c.readDestination(f)
	c.DiscardUnroutable = f.flag("dest-discard-unroutable", false)
	if c.DiscardUnroutable && !c.checksRouting() {
		f.fail("dest-discard-unroutable requires an exchange as the destination, and the ack-mode on-confirm")
	}
	c.Ignored = f.ignored
	err = f.finish()
	if err != nil {
		return nil, err
	}
	return c, nil
}

var defaultFlow = Flow{Confirm: true, Prefetch: 1000, ReconnectDelay: 5 * time.Second}

func (f *fields) flow(prefetchKey string, base Flow) Flow {
	mode := "on-publish"
	if base.Confirm {
		mode = "on-confirm"
	}
	seconds := f.number("reconnect-delay", int64(base.ReconnectDelay/time.Second), math.MaxInt32)
	return Flow{
		Confirm:        f.choice("ack-mode", mode, "on-confirm", "on-publish", "no-ack") == "on-confirm",
		Prefetch:       int(cmp.Or(f.number(prefetchKey, int64(base.Prefetch), math.MaxUint16), math.MaxUint16)),
		ReconnectDelay: time.Duration(seconds) * time.Second,
	}
}

func (f *fields) endpoint(side string) Endpoint {
	e := Endpoint{Protocol: f.choice(side+"-protocol", AMQP091, AMQP091, AMQP10, Local)}
	if e.Protocol == AMQP10 {
		e.URIs = f.uris(side+"-uri", parseAMQP10URI)
		for _, key := range []string{"-queue", "-queue-args", "-exchange", "-exchange-key", "-predeclared"} {
			if f.take(side+key) != nil {
				f.fail("%s%s does not apply to AMQP 1.0; use %[1]s-address", side, key)
			}
		}
		e.Address, _ = f.take(side + "-address").(string)
		if e.Address == "" {
			f.fail("%s-address must be a string such as /queues/NAME", side)
		}
		return e
	}
	e.URIs = f.uris(side+"-uri", parseAMQP091URI)
	for _, u := range e.URIs {
		u.Local = u.Local || e.Protocol == Local // RabbitMQ also ignores the host
	}
	e.Queue = f.text(side+"-queue", "")
	e.Exchange = f.name(side + "-exchange")
	e.Key = f.name(side + "-exchange-key")
	e.QueueArgs = f.table(side + "-queue-args")
	e.Predeclared = f.flag(side+"-predeclared", false)
	if e.Queue != "" && (isSet(e.Exchange) || isSet(e.Key)) {
		f.fail("%s-queue cannot be combined with %[1]s-exchange or %[1]s-exchange-key", side)
	}
	return e
}

func isSet(s *string) bool { return s != nil && *s != "" }

func (c *Shovel) readSource(f *fields) {
	const duration, tenYears = "src-delete-after-duration", 315_360_000
	seconds := f.number(duration, Never, tenYears)
	if seconds == 0 {
		f.fail("%s must be a positive number of seconds", duration)
	}
	c.Lifetime = time.Duration(max(seconds, 0)) * time.Second
	const deleteAfter = "src-delete-after"
	c.DeleteAfter = Never
	if _, isText := f.rest[deleteAfter].(string); !isText {
		c.DeleteAfter = f.number(deleteAfter, Never, math.MaxInt64)
	} else if f.choice(deleteAfter, "never", "never", "queue-length") != "never" {
		c.DeleteAfter = QueueLength
	}
	if c.Source.Protocol == AMQP10 {
		if c.DeleteAfter == QueueLength {
			f.fail("%s must be never or a count, because AMQP 1.0 does not report a queue's length", deleteAfter)
		}
		return
	}
	c.ConsumerTag = f.text("src-consumer-name", "shovel")
	c.ConsumerArgs = f.table("src-consumer-args")
	if c.Source.Queue == "" && !isSet(c.Source.Exchange) {
		f.fail("specify src-queue or src-exchange")
	}
}

func (c *Shovel) readDestination(f *fields) {
	if c.Dest.Protocol == AMQP10 {
		for _, key := range []string{"dest-properties", "dest-application-properties", "dest-message-annotations"} {
			if len(f.object(key)) > 0 {
				f.ignored = append(f.ignored, key+" (as in RabbitMQ 4.2, AMQP 1.0 messages are forwarded unchanged)")
			}
		}
		return
	}
	c.KeepRouting = f.flag("dest-keep-routing", false)
	if c.KeepRouting {
		for _, u := range c.Dest.URIs {
			u.OnlyQueue = c.Dest.Queue
			if !u.Local || u.OnlyQueue == "" {
				f.fail("dest-keep-routing requires dest-queue and a dest-uri without a host")
			}
		}
	}
	properties := &fields{rest: f.object("dest-publish-properties")}
	c.Overrides = properties.overrides()
	err := properties.finish()
	if err != nil {
		f.fail("dest-publish-properties: %w", err)
	}
}

type properties = table.Properties

var textProperties = []struct {
	key   string
	bit   table.Present
	field func(*properties) *string
}{
	{"content_type", table.HasContentType, func(p *properties) *string { return &p.ContentType }},
	{"content_encoding", table.HasContentEncoding, func(p *properties) *string { return &p.ContentEncoding }},
	{"correlation_id", table.HasCorrelationID, func(p *properties) *string { return &p.CorrelationID }},
	{"reply_to", table.HasReplyTo, func(p *properties) *string { return &p.ReplyTo }},
	{"expiration", table.HasExpiration, func(p *properties) *string { return &p.Expiration }},
	{"message_id", table.HasMessageID, func(p *properties) *string { return &p.MessageID }},
	{"type", table.HasType, func(p *properties) *string { return &p.Type }},
	{"user_id", table.HasUserID, func(p *properties) *string { return &p.UserID }},
	{"app_id", table.HasAppID, func(p *properties) *string { return &p.AppID }},
	{"cluster_id", table.HasClusterID, func(p *properties) *string { return &p.ClusterID }},
}

// overrides reads dest-publish-properties. An empty string, or a delivery mode of 0, removes a property.
func (f *fields) overrides() (all []func(*properties)) {
	add := func(bit table.Present, present bool, set func(*properties)) {
		all = append(all, func(p *properties) {
			set(p)
			p.Has &^= bit
			if present {
				p.Has |= bit
			}
		})
	}
	for _, t := range textProperties {
		if s := f.name(t.key); s != nil {
			add(t.bit, *s != "", func(p *properties) { *t.field(p) = *s })
		}
	}
	if n := f.number("delivery_mode", -1, 2); n >= 0 {
		add(table.HasDeliveryMode, n > 0, func(p *properties) { p.DeliveryMode = uint8(n) })
	}
	if n := f.number("priority", -1, math.MaxUint8); n >= 0 {
		add(table.HasPriority, true, func(p *properties) { p.Priority = uint8(n) })
	}
	if n := f.number("timestamp", -1, math.MaxInt64); n >= 0 {
		add(table.HasTimestamp, true, func(p *properties) { p.Timestamp = uint64(n) })
	}
	return all
}
