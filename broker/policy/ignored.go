package policy

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/frames/table"
)

const (
	singleNode = "queues are not placed or replicated individually"
	autoPaging = "the broker decides which messages stay in memory"
	invalidAge = "requires a positive number with the unit Y, M, D, h, m or s"
)

// alwaysIgnored maps the keys that are accepted only for compatibility with RabbitMQ to the reason
// why they have no effect. Arguments are listed without their "x-" prefix.
var alwaysIgnored = map[string]string{
	"max-in-memory-length":      autoPaging,
	"max-in-memory-bytes":       autoPaging,
	"queue-mode":                autoPaging,
	"queue-version":             "there is one storage format",
	"queue-master-locator":      singleNode,
	"queue-leader-locator":      singleNode,
	"quorum-initial-group-size": singleNode,
	"target-group-size":         singleNode,
	"stream-filter-size-bytes":  "streams store exact filter values",
	"initial-cluster-size":      singleNode,
	disconnectedTimeout:         "the consumers of a node that loses its leader are disconnected at once",
}

// Keys returns the queue arguments and the policy keys that the broker validates.
func Keys() (queueArguments, policyKeys []string) {
	for _, a := range arguments {
		if a.types&both != 0 {
			queueArguments = append(queueArguments, a.key)
		}
	}
	for _, s := range settings {
		policyKeys = append(policyKeys, s.key)
	}
	return queueArguments, policyKeys
}

// QueueArguments returns the arguments of all queue types.
func QueueArguments() (names []string) {
	for _, a := range slices.Concat(arguments, cleanupArguments) {
		names = append(names, a.key)
	}
	for _, key := range []string{retryType, retryMin, retryMax, retryBackoff, retryJitter, disconnectedTimeout} {
		names = append(names, "x-"+key)
	}
	return names
}

// Ignored returns "key (reason)" for each key of the policy that has no effect on any object.
func (p *Policy) Ignored() (list []string) {
	for _, f := range p.Definition {
		if reason := alwaysIgnored[f.Name]; reason != "" {
			list = append(list, f.Name+" ("+reason+")")
		} else if _, ok := ParseAge(f.Value.Str); f.Name == "max-age" && !ok {
			list = append(list, f.Name+" ("+invalidAge+")")
		} else if isLocalKey(f) && checkLocalLimit(f.Value, nil) != "" {
			list = append(list, f.Name+" (invalid value)")
		} else if p.rabbitMQ && isRetentionKey(f) {
			list = append(list, f.Name+" (the policy was imported from RabbitMQ; delete it and set it again)")
		}
	}
	return list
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
		switch key, reserved := strings.CutPrefix(f.Name, "x-"); {
		case !reserved: // the application's own metadata
		case key == "queue-leader-locator" && s.Type == Stream: // stream clients add it by default
		case f.Name == InternalPurpose:
		case cleanupArgument(f.Name) != nil:
			add(f.Name, cleanupArgument(f.Name).whyIgnored(s.Type, f.Value, args))
		case s.Type == Stream && strings.HasPrefix(f.Name, KafkaConfigPrefix): // Kafka clients read it back
		case isRetryArgument(f):
			add(f.Name, s.whyRetryIgnored(key, f.Value))
		case argumentOf(f.Name) == nil && key != disconnectedTimeout:
			add(f.Name, "unknown argument")
		case s.dedup.plugin && (key == "cache-size" || key == "cache-ttl"):
			add(f.Name, "RabbitMQ's plugin ignores it on a queue; set the policy key "+key)
		case alwaysIgnored[key] != "":
			add(f.Name, alwaysIgnored[key])
		default:
			add(f.Name, s.missingPrerequisite(key, f.Value))
		}
	}
	for _, f := range definition {
		add(f.Name, s.missingPrerequisite(f.Name, f.Value))
	}
	return list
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
	case "cache-size", "cache-ttl", "deduplication-by":
		if !s.Dedup.On {
			return "requires message-deduplication"
		}
	}
	return ""
}
