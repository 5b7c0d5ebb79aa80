package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/queuekey"
)

// Target is what a policy can apply to; targets add up.
type Target uint8

const (
	ClassicQueues = Target(Classic)
	QuorumQueues  = Target(Quorum)
	streams       = Target(Stream)
	Exchanges     = Target(queuekey.Exchange)
)

// targets are the values of apply-to.
var targets = map[string]Target{
	"all":            ClassicQueues | QuorumQueues | streams | Exchanges,
	"queues":         ClassicQueues | QuorumQueues | streams,
	"exchanges":      Exchanges,
	"classic_queues": ClassicQueues,
	"quorum_queues":  QuorumQueues,
	"streams":        streams,
}

// Policy is one policy or operator policy of a vhost. It is immutable, and only New makes one.
type Policy struct {
	has[Policy, policyView]

	Name       string
	Pattern    string // a regular expression, unanchored
	ApplyTo    string
	Priority   int64
	Definition table.Table

	pattern *pattern.Regexp
	targets Target // of ApplyTo
	fits    Target // that know every key of Definition

	rabbitMQ bool // see FromRabbitMQ
}

const everything = ClassicQueues | QuorumQueues | streams | Exchanges

// New checks the four fields of a policy, as they came with their types, and makes it. A priority with a
// fraction is cut. The error has one line for each complaint, as RabbitMQ prints them after
// "Validation failed".
func New(name string, patternField, definition, priority, applyTo table.Value, operator bool) (*Policy, error) {
	return validated(build(name, patternField, definition, priority, applyTo, operator, false))
}

// validated adds the checks that a stored policy need not pass.
func validated(p *Policy, err error) (*Policy, error) {
	if err == nil {
		err = cmp.Or(checkFederation(p.Definition), checkRetry(p.Definition), checkPluginKey(p.Definition))
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

func build(name string, patternField, definition, priority, applyTo table.Value, operator, imported bool) (*Policy, error) {
	p := &Policy{Name: name, Pattern: patternField.Str, ApplyTo: applyTo.Str, Definition: definition.Table}
	var complaints []string
	complain := func(format string, args ...any) {
		complaints = append(complaints, fmt.Sprintf(format, args...))
	}
	if n, ok := priority.AsInt(); ok {
		p.Priority = n
	} else if f, ok := priority.AsFloat(); ok {
		p.Priority = int64(f)
	} else {
		complain("priority should be a number, actually was %s", term(priority))
	}
	if patternField.Kind != table.String {
		complain("pattern should be a binary but was %s", term(patternField))
	} else if compiled, err := pattern.Compile(p.Pattern); err != nil {
		complain("pattern should be regular expression but is invalid: %s", invalidPattern(err))
	} else {
		p.pattern = compiled
	}
	if p.targets = targets[applyTo.Str]; p.targets == 0 || applyTo.Kind != table.String {
		complain("apply-to '%s' unrecognised; should be 'queues', 'exchanges' or 'all'", applyTo.String())
	}
	if complaint := checkDefinition(definition, operator, imported); complaint != "" {
		complain("%s", complaint)
	}
	if complaints != nil {
		return nil, &Invalid{Text: strings.Join(complaints, "\n")}
	}
	_, p.rabbitMQ = p.Definition.Get(pluginKey)
	imported = imported || p.rabbitMQ
	p.fits = everything
	for _, f := range p.Definition {
		k := queuekey.Named(f.Name)
		if imported && (k.Import == queuekey.AnyType || k.Import == queuekey.Unchecked) {
			p.rabbitMQ = true // there, these keys do not restrict the queue type
			continue
		}
		if k.InPolicy(operator) {
			p.fits &= Target(k.Policy)
		} else if strings.HasPrefix(f.Name, "ha-") {
			p.fits &= ClassicQueues | Exchanges
		}
		p.rabbitMQ = p.rabbitMQ || imported && (!k.InPolicy(operator) || k.Import == queuekey.NotClassic)
	}
	return p, nil
}

// Make is New for fields that have their types.
func Make(name, pattern string, definition table.Table, priority int64, applyTo string, operator bool) (*Policy, error) {
	return New(name, table.StringValue(pattern), table.TableValue(definition), table.IntValue(priority), table.StringValue(applyTo), operator)
}

// Known says whether a definition may have that key.
func Known(key string, operator bool) bool { return queuekey.Named(key).InPolicy(operator) }

// sets reports whether a definition has a key of the feature.
func sets(definition table.Table, feature queuekey.Feature) bool {
	return slices.ContainsFunc(definition, func(f table.Field) bool { return queuekey.Named(f.Name).Feature == feature })
}

// NeedsFormat13 reports whether the policy has a key of the trash.
func (p *Policy) NeedsFormat13() bool { return p.needsFormat(dataformat.Trash) }

// setsEarlyDelivery reports whether the policy has the key deliver-early, with either value.
func (p *Policy) setsEarlyDelivery() bool { return p.needsFormat(dataformat.EarlyDelivery) }

// needsFormat reports whether the policy has a key that came with the data format.
func (p *Policy) needsFormat(format int) bool {
	return !p.rabbitMQ && slices.ContainsFunc(p.Definition, func(f table.Field) bool { return queuekey.Named(f.Name).Format == format })
}

// checkDefinition finds the first fault: a known key with a bad value before the unknown keys.
func checkDefinition(v table.Value, operator, allowUnknown bool) string {
	switch {
	case v.Kind != table.Nested:
		return "definition must be a dictionary: " + term(v)
	case len(v.Table) == 0:
		return "no policy provided"
	}
	var twice, unknown []string
	complaint := ""
	for i, f := range v.Table {
		if slices.ContainsFunc(v.Table[:i], func(g table.Field) bool { return g.Name == f.Name }) {
			twice = append(twice, binary(f.Name))
		}
		switch k := queuekey.Named(f.Name); {
		case !k.InPolicy(operator) || allowUnknown && k.Import == queuekey.Unchecked:
			unknown = append(unknown, "{"+binary(f.Name)+","+term(f.Value)+"}")
		case k.Feature == queuekey.Retry, k.Feature == queuekey.Federation, f.Name == pluginKey: // see validated
		case complaint == "":
			complaint = checkPolicyValue(k, f.Value)
		}
	}
	switch {
	case twice != nil:
		return "[" + strings.Join(twice, ",") + "] duplicate keys not allowed"
	case complaint != "":
		return complaint
	case unknown != nil && !allowUnknown:
		return "[" + strings.Join(unknown, ",") + "] are not recognised policy settings"
	}
	return ""
}

// Applies says whether p applies to the object of that name and kind, one Target. A policy with a
// key that its kind does not know does not apply.
func (p *Policy) Applies(t Target, name string) bool {
	return p.covers(t, true) && p.pattern.MatchString(name)
}

// Match picks the one policy that applies to an object: of the highest priority, and among equals
// the first by name. nil: none applies.
func Match(policies []*Policy, t Target, name string) *Policy {
	best, _ := Select(policies, t, name, true)
	return best
}

// Effective merges an operator policy into a policy; either may be nil. Of two numbers the smaller
// counts, except for the shortest retry delay. Of other values the operator's counts.
func Effective(user, operator *Policy) table.Table {
	var def table.Table
	if user != nil {
		def = slices.Clone(user.Definition)
	}
	if operator != nil {
		for _, f := range operator.Definition {
			if operator.rabbitMQ && !Known(f.Name, true) {
				continue
			}
			rule := queuekey.Named(f.Name).Operator
			n, isInt := f.Value.AsInt()
			if have, ok := def.Get(f.Name); ok && f.Name == deliveryRate {
				own, valid := parseRate(have)
				if limit, limits := parseRate(f.Value); valid && (own <= limit || !limits) {
					continue
				}
			} else if ok && isInt && rule != queuekey.Override {
				m, ok := have.AsInt()
				lower := uint64(m) <= uint64(n) // negative is unlimited
				if ok && lower != (rule == queuekey.Floor) {
					continue
				}
			}
			def.Set(f.Name, f.Value)
		}
	}
	return def
}

// With merges a policy's effective definition into s, which Parse made: of two limits the smaller
// counts, for the rest the argument. Keep s, for the policy may change or go.
func (s Settings) With(definition table.Table) Settings {
	lower := func(key string, limit *int64) {
		if n, ok := number(definition, key); ok && (*limit == queue.None || n < *limit) {
			*limit = n
		}
	}
	text := func(key string, own *string) *string {
		if v, ok := definition.Get(key); ok && own == nil {
			return &v.Str
		}
		return own
	}
	c := &s.Config
	lower("expires", &c.Expires)
	lower("message-ttl", &c.MessageTTL)
	lower("max-length", &c.MaxLength)
	lower("max-length-bytes", &c.MaxBytes)
	if n, ok := number(definition, "delivery-limit"); ok && !s.ownDeliveryLimit {
		c.DeliveryLimit = max(n, queue.None) // in place of the default; negative is unlimited
	} else if c.DeliveryLimit != queue.None && n >= 0 {
		lower("delivery-limit", &c.DeliveryLimit)
	}
	if v, ok := definition.Get("expire-anywhere"); ok && !s.ownExpireAnywhere {
		c.ExpireAnywhere, _ = v.AsBool()
	}
	if v, ok := definition.Get("overflow"); ok && !s.ownOverflow {
		c.Overflow = s.overflow(v.Str)
	}
	if n, ok := number(definition, "consumer-timeout"); ok {
		s.ConsumerTimeout = shorter(s.ConsumerTimeout, n)
	}
	if v, ok := definition.Get("trash"); ok {
		on, valid := v.AsBool()
		s.NoTrash = valid && !on
	}
	if n, ok := number(definition, "keep-acknowledged"); ok && n > 0 {
		s.KeepAcknowledged = min(n, MaxTTL)
	}
	if v, ok := definition.Get("deliver-early"); ok {
		if on, valid := v.AsBool(); valid {
			s.deliverEarly = &on
		}
	}
	if v, ok := definition.Get(queuekey.RequireGroupKey); ok {
		on, valid := v.AsBool()
		s.requireGroupKey = valid && on
	}
	s.Retry = s.Retry.with(definition, "")
	if s.Type != Stream {
		s.Limits = withLimits(s.Limits, definition, "")
	}
	if v, ok := definition.Get(pluginKey); ok && s.Type == Classic && !s.dedup.legacy {
		s.dedup.on = new(isOn(v)) // the plugin prefers the policy to the argument
		s.followPlugin()
	}
	s.Dedup = s.dedup.with(readDedup(definition.Get)).config()
	s.DeadLetterExchange = text("dead-letter-exchange", s.DeadLetterExchange)
	s.DeadLetterKey = text("dead-letter-routing-key", s.DeadLetterKey)
	if v, ok := definition.Get("dead-letter-strategy"); ok && s.strategy == "" {
		s.strategy = v.Str
	}
	s.noteFleeting()
	return s
}

// shorter is the shorter of a queue's own timeout, which may be queue.None, and a policy's; 0 is none at all.
func shorter(own, governed int64) int64 {
	if own > 0 && (governed == 0 || own < governed) || own == 0 && governed == 0 {
		return own
	}
	return min(governed, MaxTTL)
}

func number(definition table.Table, key string) (int64, bool) {
	v, ok := definition.Get(key)
	if !ok {
		return 0, false
	}
	return v.AsInt()
}

// Alternate is an exchange's alternate exchange: its argument, else the policy's, else "".
func Alternate(argument string, definition table.Table) string {
	if v, ok := definition.Get("alternate-exchange"); ok && argument == "" {
		return v.Str
	}
	return argument
}

// term prints a value as RabbitMQ prints what it read from JSON.
func term(v table.Value) string {
	switch v.Kind {
	case table.String, table.Bytes:
		return binary(v.Str)
	case table.Void:
		return "null"
	case table.Array:
		parts := make([]string, len(v.List))
		for i := range v.List {
			parts[i] = term(v.List[i])
		}
		return "[" + strings.Join(parts, ",") + "]"
	case table.Nested:
		parts := make([]string, len(v.Table))
		for i, f := range v.Table {
			parts[i] = binary(f.Name) + " => " + term(f.Value)
		}
		return "#{" + strings.Join(parts, ",") + "}"
	case table.Float32, table.Float64:
		if s := v.String(); strings.ContainsAny(s, ".e") {
			return s
		}
		return v.String() + ".0"
	}
	return v.String()
}

// binary prints a string as an Erlang binary.
func binary(s string) string {
	for i := range len(s) {
		if s[i] >= 0x80 {
			return "<<" + quote(s) + "/utf8>>"
		}
	}
	return "<<" + quote(s) + ">>"
}

// invalidPattern is a pattern's fault as RabbitMQ prints it: {"what is wrong",where}.
func invalidPattern(err error) string {
	var bad *pattern.Error
	if !errors.As(err, &bad) {
		return fmt.Sprintf("{%s,0}", quote(err.Error()))
	}
	return fmt.Sprintf("{%s,%d}", quote(bad.Reason), bad.At)
}
