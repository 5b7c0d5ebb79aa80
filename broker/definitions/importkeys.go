package definitions

import (
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/queuekey"
)

// warnOfPolicyKeys names the keys that are stored without effect. An error would stop a start.
func (m *importer) warnOfPolicyKeys(what string, p *policy.Policy) {
	if _, ok := p.Definition.Get("x-message-deduplication"); ok && m.b.LegacyDeduplication() {
		m.warn("%s has the key x-message-deduplication, which has no effect with --legacy-deduplication; use message-deduplication", what)
	}
	if err := policy.CheckOffloading(nil, p.Definition, m.b.HasBucket()); err != nil {
		m.warn("%s has a key without effect: %v", what, err)
	}
	for _, f := range p.Definition {
		reason := private.Of(p).WhyUnapplied(f)
		if reason == "" {
			reason = m.missingSetting(p, f)
		}
		if reason != "" && queuekey.Named(f.Name).Feature != queuekey.Offloading {
			m.warn("%s has a key without effect: %s (%s)", what, f.Name, reason)
		}
	}
}

// missingSetting returns the reason why this broker's settings keep a valid key from applying, or "".
func (m *importer) missingSetting(p *policy.Policy, f table.Field) string {
	on, _ := f.Value.AsBool()
	n, _ := f.Value.AsInt()
	switch {
	case f.Name == "trash" && on, f.Name == "keep-acknowledged" && n > 0:
		if !m.b.Trash().Stats().Enabled {
			return "the trash is off; it needs --trash-keep and a data directory"
		}
	case m.b.Extensions():
	case f.Name == "delayed-retry-backoff" && f.Value.Str != "linear", f.Name == "delayed-retry-jitter" && n > 0:
		return "it needs --extensions=true"
	case p.RabbitMQSemantics(): // it had no effect on classic queues in RabbitMQ either
	case f.Name == "delivery-limit" && p.LimitsClassicQueues():
		return "without --extensions=true, the whole policy skips classic queues"
	case f.Name == "delayed-retry-type" && f.Value.Str != "disabled" && p.RetriesClassicQueues():
		return "classic queues need --extensions=true"
	}
	return ""
}

// warnOfArguments names the arguments that would apply with extensions, unless RabbitMQ has exported
// the queue and so has ignored them too.
func (m *importer) warnOfArguments(what string, args table.Table, own *policy.Settings) {
	if m.b.Extensions() || m.rabbitMQ {
		return
	}
	ignored := func(extensions bool) []string {
		c := policy.Compatibility{Series: m.b.Compatibility(), Extensions: extensions, LegacyDeduplication: m.b.LegacyDeduplication()}
		settings := c.Resolve(own, nil, nil, nil)
		return settings.Ignored(args, nil)
	}
	always := ignored(true)
	for _, item := range ignored(false) {
		if !slices.Contains(always, item) {
			m.warn("%s has an argument without effect under --extensions=false: %s", what, item)
		}
	}
}
