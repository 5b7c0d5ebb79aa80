package rabbitconf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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
var rules = slices.Concat(tlsRules, oauthRules, authRules)

// ruleFor returns the action for a key, or nil.
func ruleFor(key string) action {
	for _, r := range rules {
		for pattern := range strings.FieldsSeq(r.keys) {
			if matches(segments(pattern), segments(key)) {
				return r.apply
			}
		}
	}
	return nil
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

// setting copies the value to a setting, which validates it.
func setting(flag string) action { return mapping{flag: flag}.apply }

func (m mapping) apply(l *loader, e entry) verdict {
	if strings.HasPrefix(e.value, "encrypted:") {
		return refuse("encrypted values are not supported; use the plain value")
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
