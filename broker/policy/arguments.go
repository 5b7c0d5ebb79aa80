// Package policy turns what users say about a queue, its x-arguments and the policies that match
// it, into a queue.Config and a dead-letter address.
//
// Everything here is a pure function of its arguments, safe for any goroutine. The texts are
// RabbitMQ's, word for word. A resource is given as they print it: "queue 'q' in vhost '/'".
//
// The table in internal/queuekey declares the keys and their valid values.
package policy

import (
	"fmt"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/queuekey"
)

// Type is a queue's type (x-queue-type).
type Type uint8

const (
	Classic = Type(queuekey.Classic)
	Quorum  = Type(queuekey.Quorum)
	Stream  = Type(queuekey.Stream)
)

// String is the type as x-queue-type and the management API spell it.
func (t Type) String() string {
	switch t {
	case Quorum:
		return "quorum"
	case Stream:
		return "stream"
	}
	return "classic"
}

// module is the type as RabbitMQ's error texts call it.
func (t Type) module() string { return "rabbit_" + t.String() + "_queue" }

const (
	// QuorumDeliveryLimit is the delivery limit of a quorum queue that sets none.
	QuorumDeliveryLimit = 20

	// MaxTTL is the longest time to live and queue lease in ms: ten years.
	MaxTTL = queuekey.MaxTTL
)

// Properties are the flags of a queue.declare that its arguments depend on.
type Properties struct {
	Durable     bool
	Exclusive   bool
	AutoDelete  bool
	ServerNamed bool // declared with an empty name
}

// Settings is what arguments and policies make of a queue. It is immutable once it is shared.
type Settings struct {
	has[Settings, settingsView]

	Type   Type
	Config queue.Config

	// DeadLetterExchange and DeadLetterKey are where dead letters go; nil: nowhere, and under
	// the keys that the message came with.
	DeadLetterExchange *string
	DeadLetterKey      *string

	// ConsumerTimeout is how long a delivery may wait for its acknowledgement, ms; 0: for ever, queue.None: as
	// long as the broker's setting says.
	ConsumerTimeout int64

	// TimeoutSuspends makes that timeout suspend the consumer instead of closing its channel.
	TimeoutSuspends bool
	// ShowsFailures gives AMQP 1.0 clients the number of failed deliveries, also without a delivery limit.
	ShowsFailures bool

	// Retry delays requeued messages.
	Retry *Retry

	// Dedup is what the queue remembers to know repetitions.
	Dedup dedup.Config

	// Limits throttle the deliveries. GroupBy is the value of x-group-by, or "" without message groups.
	Limits  queue.Limits
	GroupBy string

	// NoTrash makes removals permanent. KeepAcknowledged is how long the trash keeps acknowledged
	// messages, in ms.
	NoTrash          bool
	KeepAcknowledged int64

	// deliverEarly replaces the broker's setting, unless it is nil.
	deliverEarly *bool
	// requireGroupKey makes a queue with groups refuse a publish without a key.
	requireGroupKey bool

	strategy          string // dead-letter strategy as configured; see AtLeastOnce
	ownOverflow       bool   // the overflow is an argument's, which no policy replaces
	ownDeliveryLimit  bool   // so is the delivery limit, not the default
	ownExpireAnywhere bool
	dedup             dedupSettings

	ignoresWorkArguments bool // see Compatibility.declared
}

// Invalid refuses a declare or consume: PRECONDITION_FAILED with this text.
type Invalid struct{ Text string }

func (i *Invalid) Error() string { return i.Text }

func invalid(format string, args ...any) *Invalid {
	return &Invalid{Text: fmt.Sprintf(format, args...)}
}

// strictArguments is in the order in which RabbitMQ checks and compares.
var strictArguments = queuekey.Where(func(k *queuekey.Key) bool { return k.Check == queuekey.Always })

// has reports whether queues of the type have the key's argument.
func (t Type) has(k *queuekey.Key) bool { return Type(k.Argument)&t != 0 }

// Parse checks the arguments of a new queue and makes its Settings, without any policy.
func Parse(args table.Table, p Properties, resource string) (Settings, *Invalid) {
	s := Settings{Type: typeOf(args), Config: queue.Plain, ConsumerTimeout: queue.None}
	if s.Type != Classic && p.ServerNamed {
		return Settings{}, invalid("Cannot declare a server-named queue for type %s", s.Type.module())
	}
	if v, ok := args.Get("x-dead-letter-exchange"); ok && v.Kind != table.String {
		return Settings{}, wrongType("x-dead-letter-exchange", v, resource)
	}
	for _, k := range strictArguments {
		if v, ok := args.Get(k.ArgumentName()); ok {
			if reason := checkArgument(k, v, args); reason != "" {
				return Settings{}, invalid("invalid arg '%s' for %s: %s", k.ArgumentName(), resource, reason)
			}
		}
	}
	for _, f := range args {
		if k := queuekey.OfArgument(f.Name); k.Check == queuekey.Always && !s.Type.has(k) {
			return Settings{}, invalid("invalid arg '%s' for %s of queue type %s", f.Name, resource, s.Type.module())
		}
	}
	if s.Type != Classic {
		property := ""
		switch {
		case p.AutoDelete:
			property = "auto-delete"
		case p.Exclusive:
			property = "exclusive-owner"
		case !p.Durable:
			property = "non-durable"
		}
		if property != "" {
			return Settings{}, invalid("invalid property '%s' for %s", property, resource)
		}
	}
	if s.Type == Quorum {
		s.Config.DeliveryLimit = QuorumDeliveryLimit
		s.Config.OfferFirst, s.Config.Quorum = true, true
	}
	s.apply(args)
	return s, nil
}

// checkNewArguments validates the arguments of a queue type that Parse tolerates, and reports whether
// there are any. CheckOffloading validates those of tiered storage.
func checkNewArguments(t Type, args table.Table, resource string) (found bool, bad *Invalid) {
	for _, f := range args {
		k := queuekey.OfArgument(f.Name)
		if k.Check != queuekey.WhenNew || !t.has(k) || k.Feature == queuekey.Offloading {
			continue
		}
		if reason := checkArgument(k, f.Value, args); reason != "" {
			return true, invalid("invalid arg '%s' for %s: %s", f.Name, resource, reason)
		}
		found = true
	}
	return found, nil
}

// apply takes over arguments that have been checked.
func (s *Settings) apply(args table.Table) {
	number := func(key string, to *int64) bool {
		v, ok := args.Get(key)
		if ok {
			*to, _ = v.AsInt()
		}
		return ok
	}
	text := func(key string) *string {
		if v, ok := args.Get(key); ok {
			return &v.Str
		}
		return nil
	}
	c := &s.Config
	number("x-expires", &c.Expires)
	number("x-message-ttl", &c.MessageTTL)
	number("x-max-length", &c.MaxLength)
	number("x-max-length-bytes", &c.MaxBytes)
	s.ownDeliveryLimit = number("x-delivery-limit", &c.DeliveryLimit)
	c.DeliveryLimit = max(c.DeliveryLimit, queue.None) // any negative number is no limit
	if v, ok := args.Get("x-max-priority"); ok {
		c.MaxPriority = int(v.Num)
	}
	if v, ok := args.Get("x-single-active-consumer"); ok {
		c.SingleActive, _ = v.AsBool()
	}
	if v, ok := args.Get("x-expire-anywhere"); ok {
		c.ExpireAnywhere, _ = v.AsBool()
		s.ownExpireAnywhere = true
	}
	if v, ok := args.Get("x-consumer-timeout"); ok {
		n, _ := v.AsInt()
		s.ConsumerTimeout = min(n, MaxTTL)
	}
	if o := text("x-overflow"); o != nil {
		c.Overflow = s.overflow(*o)
		s.ownOverflow = true
	}
	s.Retry = s.Retry.with(args, "x-")
	s.applyWorkQueue(args)
	s.dedup = readDedup(func(key string) (table.Value, bool) { return args.Get("x-" + key) })
	s.Dedup = s.dedup.config()
	s.DeadLetterExchange = text("x-dead-letter-exchange")
	s.DeadLetterKey = text("x-dead-letter-routing-key")
	if strategy := text("x-dead-letter-strategy"); strategy != nil {
		s.strategy = *strategy
	}
	s.noteFleeting()
}

// AtLeastOnce reports whether a dead letter stays in the queue until its targets accept it. As in
// RabbitMQ this requires reject-publish, because drop-head cannot bound the retained messages.
func (s *Settings) AtLeastOnce() bool {
	return s.strategy == "at-least-once" && s.DeadLetterExchange != nil && s.Config.Overflow == queue.RejectPublish
}

// noteFleeting follows a change of what Config.Fleeting depends on.
func (s *Settings) noteFleeting() {
	s.Config.Fleeting = s.Type == Classic && s.Config.MessageTTL == 0 && s.DeadLetterExchange == nil
}

// overflow reads an overflow's name. A quorum queue has no reject-publish-dlx and drops its head instead.
func (s *Settings) overflow(name string) queue.Overflow {
	switch {
	case name == "reject-publish":
		return queue.RejectPublish
	case name == "reject-publish-dlx" && s.Type != Quorum:
		return queue.RejectPublishDLX
	}
	return queue.DropHead
}

// typeOf is the type that a queue's arguments ask for, Classic if they ask for none.
func typeOf(args table.Table) Type {
	v, _ := args.Get("x-queue-type")
	for _, t := range [...]Type{Quorum, Stream} {
		if v.Kind == table.String && v.Str == t.String() {
			return t
		}
	}
	return Classic
}

func wrongType(key string, v table.Value, resource string) *Invalid {
	return invalid("invalid type '%s' for arg '%s' in %s", v.Kind, key, resource)
}

// AlternateExchange reads an exchange's alternate-exchange argument, "" for none.
func AlternateExchange(args table.Table, resource string) (string, *Invalid) {
	v, ok := args.Get("alternate-exchange")
	if !ok {
		return "", nil
	}
	if v.Kind != table.String {
		return "", wrongType("alternate-exchange", v, resource)
	}
	return v.Str, nil
}

// consumerArguments is in the order in which RabbitMQ checks.
var consumerArguments = []*queuekey.Key{
	{Name: "x-priority", Value: queuekey.Signed},
	{Name: "x-consumer-timeout", Value: queuekey.Natural},
	{Name: "x-cancel-on-ha-failover", Value: queuekey.Switch},
	{Name: "x-count-disconnects", Value: queuekey.Switch},
}

// Consumer is what its arguments make of a consumer.
type Consumer struct {
	// Priority is x-priority, 0 without it.
	Priority int64
	// Timeout is x-consumer-timeout, how long its deliveries may wait for their acknowledgement, ms; 0: for
	// ever, queue.None: as its queue says.
	Timeout int64
}

// ParseConsumer checks the arguments of a basic.consume and reads them.
func ParseConsumer(args table.Table, resource string) (Consumer, *Invalid) {
	c := Consumer{Timeout: queue.None}
	for _, k := range consumerArguments {
		v, ok := args.Get(k.Name)
		if !ok {
			continue
		}
		if reason := checkValue(k, v); reason != "" {
			return Consumer{}, invalid("invalid arg '%s' for %s: %s", k.Name, resource, reason)
		}
		switch n, _ := v.AsInt(); k.Name {
		case "x-priority":
			c.Priority = n
		case "x-consumer-timeout":
			c.Timeout = min(n, MaxTTL)
		}
	}
	return c, nil
}
