package policy

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

// Series is a RabbitMQ release series. It decides the behaviour where releases conflict.
type Series uint8

// The default is RabbitMQ42.
const (
	RabbitMQ42 Series = iota
	RabbitMQ43
)

var seriesNames = []string{RabbitMQ42: "4.2", RabbitMQ43: "4.3"}

// ParseSeries is the inverse of Series.String.
func ParseSeries(name string) (Series, error) {
	i := slices.Index(seriesNames, name)
	if i < 0 {
		return 0, fmt.Errorf("unsupported RabbitMQ series %q; use 4.2 or 4.3", name)
	}
	return Series(i), nil
}

// SeriesOf returns the closest series for the version of a RabbitMQ server, such as "4.3.6".
func SeriesOf(version string) Series {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	if err == nil && (major > 4 || major == 4 && minor >= 3) {
		return RabbitMQ43
	}
	return RabbitMQ42
}

func (s Series) String() string { return seriesNames[s] }

// Version is the RabbitMQ version that clients see: the release that test/oracle compares with.
func (s Series) Version() string { return [...]string{RabbitMQ42: "4.2.5", RabbitMQ43: "4.3.6"}[s] }

// FeatureFlags returns RabbitMQ's flags for this series and the earlier ones.
func (s Series) FeatureFlags() []string {
	flags := []string{"rabbitmq_4.0.0", "rabbitmq_4.1.0"}
	for _, name := range seriesNames[:s+1] {
		flags = append(flags, "rabbitmq_"+name+".0")
	}
	return flags
}

// WantsCancelOk reports whether AMQP 0-9-1 clients are asked to respond to the broker's basic.cancel.
func (s Series) WantsCancelOk() bool { return s >= RabbitMQ43 }

// SessionQueuePrefix starts the name of an MQTT session's queue, as in RabbitMQ. Such a queue never
// delays a retry, because the standard requires the resend at the reconnect and in order.
const SessionQueuePrefix = MQTTQueuePrefix + "subscription-"

// MQTTQueuePrefix starts the names of the queues of MQTT sessions and of shared subscriptions.
const MQTTQueuePrefix = "mqtt-"

// Compatibility has the broker's settings that change the meaning of arguments and policies. All
// decisions that depend on the series are in this file.
type Compatibility struct {
	has[Compatibility, compatibilityView]

	Series     Series
	Extensions bool
	// LegacyDeduplication always applies the cache arguments of a queue, and ignores pluginKey.
	LegacyDeduplication bool
	// ignoreWorkQueueArguments makes the arguments of work queues unknown ones. Their policy keys apply.
	ignoreWorkQueueArguments bool
}

// declared returns the result of Parse without the arguments that the broker's settings ignore.
func (c Compatibility) declared(parsed *Settings) *Settings {
	if !c.ignoreWorkQueueArguments || parsed.Limits == (queue.Limits{}) && parsed.GroupBy == "" {
		return parsed
	}
	s := parsed.WithoutGroups()
	s.Limits = queue.Limits{}
	s.ignoresWorkArguments = true
	return s
}

// Resolve returns the settings of a queue, given those of its arguments. definition is the Effective
// one of its policies, which may be nil. The result for an empty definition can replace own.
func (c Compatibility) Resolve(own *Settings, definition table.Table, user, operator *Policy) Settings {
	s := *own
	s.dedup.legacy = c.LegacyDeduplication
	if !c.Extensions && !c.LegacyDeduplication {
		s.followPlugin()
	}
	if len(definition) > 0 {
		s = s.With(definition)
		s.Limits = keepDefaults(s.Limits, own.Limits, user)
	}
	switch {
	case s.Retry == nil:
	case s.Type == Stream, s.Type == Classic && !c.Extensions:
		s.Retry = nil
	case s.Type == Classic:
		s.Retry = own.Retry.with(Effective(user.ifExtended(), operator.ifExtended()), "")
	case !c.Extensions:
		s.Retry = &Retry{kind: s.Retry.kind, min: s.Retry.min, max: s.Retry.max}
	}
	if c.Series == RabbitMQ42 {
		return s
	}
	s.ShowsFailures = true
	if s.Type == Quorum {
		s.Config.StrictPriorities, s.Config.FreeReturns = true, true
		s.TimeoutSuspends = true
	} else {
		// Only the queue's argument sets a timeout. RabbitMQ refuses that argument.
		s.ConsumerTimeout = max(own.ConsumerTimeout, 0)
	}
	return s
}

// ifExtended returns nil for a policy that keeps RabbitMQ's meaning.
func (p *Policy) ifExtended() *Policy {
	if p == nil || p.rabbitMQ {
		return nil
	}
	return p
}

// CheckNew adds to Parse the checks that a stored queue need not pass. A stream also needs CheckCleanup.
func (c Compatibility) CheckNew(t Type, args table.Table, resource string) *Invalid {
	i := slices.IndexFunc(args, isRetryArgument)
	retries := t == Quorum || t == Classic && c.Extensions
	if c.Series != RabbitMQ42 && i >= 0 && !retries {
		return invalid("invalid arg '%s' for %s of queue type %s", args[i].Name, resource, t.module())
	}
	if c.ignoreWorkQueueArguments {
		args = slices.DeleteFunc(slices.Clone(args), isWorkQueueArgument)
	}
	if bad := checkWorkQueue(t, args, resource); bad != nil || t == Stream {
		return bad
	}
	_, bad := checkNewArguments(t, args, resource)
	return bad
}

// Equivalent is the function Equivalent with the arguments that only RabbitMQ 4.3 compares.
func (c Compatibility) Equivalent(current, received table.Table, resource string) (text string, ok bool) {
	text, ok = Equivalent(current, received, resource)
	if c.Series == RabbitMQ42 || typeOf(current) != Quorum {
		return text, ok
	}
	for _, key := range []string{"consumer-disconnected-timeout", "consumer-timeout", retryType, retryMin, retryMax} {
		if ok {
			text, ok = EquivalentArg("x-"+key, current, received, resource)
		}
	}
	return text, ok
}
