package policy

import (
	"cmp"
	"errors"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

const invalidAge = "requires a positive number with the unit Y, M, D, h, m or s"

// Keys returns the queue arguments and the policy keys that the broker validates.
func Keys() (queueArguments, policyKeys []string) {
	for _, k := range queuekey.All {
		if k.Check != queuekey.Never && (Classic | Quorum).has(k) {
			queueArguments = append(queueArguments, k.ArgumentName())
		}
		if k.InPolicy(false) {
			policyKeys = append(policyKeys, k.Name)
		}
	}
	return queueArguments, policyKeys
}

// QueueArguments returns the arguments of all queue types.
func QueueArguments() (names []string) {
	for _, k := range queuekey.All {
		if k.Argument != 0 {
			names = append(names, k.ArgumentName())
		}
	}
	return names
}

// Ignored returns "key (reason)" for each key of the policy that has no effect on any object.
func (p *Policy) Ignored() (list []string) {
	for _, f := range p.Definition {
		if reason := cmp.Or(queuekey.Named(f.Name).Ignored, p.whyUnapplied(f)); reason != "" {
			list = append(list, f.Name+" ("+reason+")")
		}
	}
	return list
}

// whyUnapplied returns the reason for which a supported key has no effect in this policy, or "".
func (p *Policy) whyUnapplied(f table.Field) string {
	k := queuekey.Named(f.Name)
	if _, ok := ParseAge(f.Value.Str); f.Name == "max-age" && !ok {
		return invalidAge
	}
	if hasInvalidValue(k, f.Value) {
		return "invalid value"
	}
	if p.rabbitMQ && k.Feature == queuekey.Retention {
		return "the policy was imported from RabbitMQ; delete it and set it again"
	}
	return ""
}

// hasInvalidValue checks the keys that a policy with RabbitMQ's meaning stores with any value.
func hasInvalidValue(k *queuekey.Key, v table.Value) bool {
	return k.Import == queuekey.Unchecked && checkValue(k, v) != ""
}

// checkValues returns the error that New would give for a value which FromRabbitMQ has accepted.
func (p *Policy) checkValues() error {
	for _, f := range p.Definition {
		if k := queuekey.Named(f.Name); hasInvalidValue(k, f.Value) {
			return errors.New(checkPolicyValue(k, f.Value))
		}
	}
	return nil
}

// Ignored returns "key (reason)" for each x-argument of a queue that has no effect under its
// settings s, and for each key of its policy definition that lacks a prerequisite.
func (s *Settings) Ignored(args, definition table.Table) (list []string) {
	add := func(key, reason string) {
		if reason != "" {
			list = append(list, key+" ("+reason+")")
		}
	}
	for _, f := range args {
		k := queuekey.OfArgument(f.Name)
		switch key, reserved := strings.CutPrefix(f.Name, "x-"); {
		case !reserved: // the application's own metadata
		case key == "queue-leader-locator" && s.Type == Stream: // stream clients add it by default
		case f.Name == InternalPurpose:
		case s.Type == Stream && strings.HasPrefix(f.Name, KafkaConfigPrefix): // Kafka clients read it back
		case k.Feature == queuekey.Retry:
			add(f.Name, s.whyRetryIgnored(k, f.Value))
		case k.Argument == 0:
			add(f.Name, "unknown argument")
		case k.Check == queuekey.WhenNew && !s.Type.has(k):
			add(f.Name, "applies only to "+typeNames(k))
		case k.Check == queuekey.WhenNew && checkArgument(k, f.Value, args) != "":
			add(f.Name, "invalid value")
		case k.Feature == queuekey.WorkQueue && s.ignoresWorkArguments:
			add(f.Name, "compat.ignore_work_queue_arguments is set")
		case s.dedup.plugin && (key == "cache-size" || key == "cache-ttl"):
			add(f.Name, "RabbitMQ's plugin ignores it on a queue; set the policy key "+key)
		case k.Ignored != "":
			add(f.Name, k.Ignored)
		default:
			add(f.Name, s.missingPrerequisite(key, f.Value))
		}
	}
	for _, f := range definition {
		add(f.Name, s.missingPrerequisite(f.Name, f.Value))
	}
	return list
}

// typeNames names the queue types that have an argument.
func typeNames(k *queuekey.Key) string {
	var names []string
	for i, name := range []string{"classic queues", "quorum queues", "streams"} {
		if (Classic << i).has(k) {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

func (s *Settings) missingPrerequisite(key string, v table.Value) string {
	switch key {
	case "dead-letter-strategy":
		if v.Str == "at-least-once" && s.strategy == v.Str && !s.AtLeastOnce() {
			return "at-least-once requires a dead-letter exchange and the overflow reject-publish"
		}
	case "dead-letter-routing-key":
		if s.DeadLetterExchange == nil {
			return "requires a dead-letter exchange"
		}
	case "max-age":
		if _, ok := ParseAge(v.Str); !ok {
			return invalidAge
		}
	case "overflow":
		if v.Str == "reject-publish-dlx" && s.Type == Quorum {
			return "a quorum queue uses drop-head instead of reject-publish-dlx"
		}
	case FederationUpstream, FederationSet, FederationPattern:
		if s.Type == Stream {
			return "a stream cannot be federated; federate its exchange"
		}
	case pluginKey:
		if s.dedup.legacy {
			return "compat.legacy_deduplication is set; use the key message-deduplication"
		}
		if s.Type != Classic {
			return "applies only to classic queues"
		}
	case deliveryRate, deliveryBurst, maxUnacked, groupBy, groupConcurrency, queuekey.RequireGroupKey:
		return s.whyWorkKeyIgnored(key)
	case "expire-anywhere":
		if on, _ := v.AsBool(); !on && s.Config.Grouped {
			return "the messages of groups always expire anywhere"
		}
	case "cache-size", "cache-ttl", "deduplication-by":
		if !s.Dedup.On {
			return "requires message-deduplication"
		}
	}
	return ""
}
