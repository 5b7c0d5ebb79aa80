package policy

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/frames/table"
)

// FromRabbitMQ is New for a policy that keeps RabbitMQ's meaning. With delivery-limit it does not
// apply to classic queues, and neither does its delayed retry.
// Unknown keys are kept without effect, so that the policy still takes
// precedence over policies of lower priority.
func FromRabbitMQ(name string, pattern, definition, priority, applyTo table.Value, operator bool) (*Policy, error) {
	return validated(build(name, pattern, definition, priority, applyTo, operator, true))
}

// Replacement is New for a policy that replaces p, which may be nil. If p has RabbitMQ's meaning, so does
// the result. It may then keep the unknown keys of p, but not add any.
func (p *Policy) Replacement(name string, pattern, definition, priority, applyTo table.Value, operator bool) (*Policy, error) {
	addsUnknown := func(f table.Field) bool {
		_, had := p.Definition.Get(f.Name)
		return !had && !Known(f.Name, operator)
	}
	if p == nil || !p.rabbitMQ || slices.ContainsFunc(definition.Table, addsUnknown) {
		return New(name, pattern, definition, priority, applyTo, operator)
	}
	return FromRabbitMQ(name, pattern, definition, priority, applyTo, operator)
}

// Restore is Make for a stored policy. rabbitMQ is the stored result of RabbitMQSemantics.
func Restore(name, pattern string, definition table.Table, priority int64, applyTo string, operator, rabbitMQ bool) (*Policy, error) {
	return build(name, table.StringValue(pattern), table.TableValue(definition), table.IntValue(priority), table.StringValue(applyTo), operator, rabbitMQ)
}

// RabbitMQSemantics reports whether FromRabbitMQ created p and New would treat it differently.
func (p *Policy) RabbitMQSemantics() bool { return p.rabbitMQ }

// LimitsClassicQueues reports whether p is a delivery-limit policy that FireMQ's extension would
// apply to classic queues.
func (p *Policy) LimitsClassicQueues() bool {
	_, limited := p.Definition.Get("delivery-limit")
	return limited && p.targets&p.fits&ClassicQueues != 0
}

// Targets returns the kinds of objects that p can match, with FireMQ's extensions on or off.
func (p *Policy) Targets(extensions bool) Target {
	t := p.targets & p.fits
	if (p.rabbitMQ || !extensions) && p.LimitsClassicQueues() {
		t &^= ClassicQueues
	}
	return t
}

func (p *Policy) covers(t Target, extensions bool) bool { return p.Targets(extensions)&t != 0 }

// Select is Match with FireMQ's extensions on or off. If the pattern of a policy that might win
// times out, it returns an error instead of a policy of lower priority.
func Select(policies []*Policy, t Target, name string, extensions bool) (best *Policy, err error) {
	for _, p := range policies {
		outranked := best != nil && (p.Priority < best.Priority || p.Priority == best.Priority && p.Name >= best.Name)
		if outranked || !p.covers(t, extensions) {
			continue
		}
		if found, timeout := p.pattern.Match(name); found || timeout != nil {
			best, err = p, timeout
		}
	}
	if err != nil {
		return nil, fmt.Errorf("policy '%s': %w", best.Name, err)
	}
	return best, nil
}

// WithoutExtensions returns a copy of p that has RabbitMQ's meaning on any broker.
func (p *Policy) WithoutExtensions() *Policy {
	c := *p
	c.rabbitMQ = c.rabbitMQ || c.LimitsClassicQueues() || c.RetriesClassicQueues()
	return &c
}
