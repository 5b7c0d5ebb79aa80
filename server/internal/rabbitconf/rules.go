package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Class says what FireMQ does with a key.
type Class uint8

// The classes. A key that affects access, storage or topology is never Irrelevant.
const (
	Applied    Class = iota // it sets a FireMQ setting
	Satisfied               // FireMQ already behaves as the key requires
	Irrelevant              // it has no effect on FireMQ
	Refused                 // the broker does not start
)

func (c Class) String() string {
	return [...]string{"applied", "satisfied", "irrelevant", "refused"}[c]
}

// verdict is the class of one entry. The note gives the reason, or the alternative if it is Refused.
type verdict struct {
	class Class
	note  string
}

// rule classifies the entries that match one of its keys, and applies them.
type rule struct {
	// keys are separated by spaces and spelled as in RabbitMQ's schemas. "$name" matches one
	// segment. A final "*" matches the key before it and all keys below that.
	keys  string
	apply action
}

type action func(l *loader, e entry) verdict

// rules is the table of all keys. The first matching rule counts.
var rules = slices.Concat(
	tlsRules, oauthRules, authRules, listenerRules, clusterRules, brokerRules, vhostRules, pluginRules, linkRules, runtimeRules,
)

// keyRule is one key of a rule, in segments.
type keyRule struct {
	path  []string
	apply action
}

var keyRules = sync.OnceValue(func() (all []keyRule) {
	for _, r := range rules {
		for key := range strings.FieldsSeq(r.keys) {
			all = append(all, keyRule{segments(key), r.apply})
		}
	}
	return all
})

// ruleFor returns the action for a key, or nil.
func ruleFor(key string) action {
	path := segments(key)
	for _, r := range keyRules() {
		if matches(r.path, path) {
			return r.apply
		}
	}
	return nil
}

// plainKeys returns the keys without wildcards, as candidates for a misspelled key.
func plainKeys() (keys []string) {
	for _, r := range rules {
		for key := range strings.FieldsSeq(r.keys) {
			if !strings.ContainsAny(key, "$*") {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// segments splits a key at its dots, except those that are escaped with a backslash.
func segments(key string) []string {
	parts := strings.Split(strings.ReplaceAll(key, `\.`, "\x00"), ".")
	for i := range parts {
		parts[i] = strings.ReplaceAll(parts[i], "\x00", ".")
	}
	return parts
}

func matches(pattern, key []string) bool {
	for i, p := range pattern {
		if p == "*" {
			return true
		}
		if i == len(key) || p != key[i] && !strings.HasPrefix(p, "$") {
			return false
		}
	}
	return len(pattern) == len(key)
}

var applied = verdict{class: Applied}

func refuse(format string, args ...any) verdict {
	return verdict{Refused, fmt.Sprintf(format, args...)}
}

// appliedUnless refuses the entry if err is not nil.
func appliedUnless(err error) verdict {
	if err != nil {
		return verdict{Refused, err.Error()}
	}
	return applied
}

// mapping describes a key that corresponds to one setting, which validates the value.
type mapping struct {
	flag    string
	unit    string    // of a bare number
	aliases spellings // values that FireMQ spells differently
}

type spellings = map[string]string

var errEncrypted = errors.New("encrypted values are not supported; use the plain value")

// setting copies the value to a setting, which validates it.
func setting(flag string) action { return mapping{flag: flag}.apply }

func (m mapping) apply(l *loader, e entry) verdict {
	if strings.HasPrefix(e.value, "encrypted:") {
		return appliedUnless(errEncrypted)
	}
	text := e.value
	if text != "" && strings.Trim(text, "0123456789") == "" {
		text += m.unit
	}
	l.set(m.flag, cmp.Or(m.aliases[e.value], text), e)
	return applied
}

// always gives every value the same class.
func always(class Class, note string) action {
	return func(*loader, entry) verdict { return verdict{class, note} }
}

// only accepts the one value that matches FireMQ's behavior, and refuses others.
func only(value, alternative string) action {
	return func(_ *loader, e entry) verdict {
		if e.value != value {
			return verdict{Refused, alternative}
		}
		return verdict{Satisfied, "FireMQ always behaves in this way"}
	}
}

// matching is only for a key that cannot affect access, storage or topology: other values are ignored.
func matching(value, behavior string) action {
	return func(_ *loader, e entry) verdict {
		if e.value != value {
			return verdict{Irrelevant, behavior}
		}
		return verdict{Satisfied, behavior}
	}
}

// unless lets another key take precedence, wherever it appears.
func unless(other string, act action) action {
	return func(l *loader, e entry) verdict {
		if l.value(other) != "" {
			return verdict{Satisfied, other + " takes precedence"}
		}
		return act(l, e)
	}
}

// usedBy is for a key that the rule of another key reads.
func usedBy(other string) action {
	return func(l *loader, _ entry) verdict {
		if l.value(other) == "" {
			return verdict{Irrelevant, "it has no effect without " + other}
		}
		return verdict{Applied, "it takes effect with " + other}
	}
}
