// Package filter evaluates the AMQP filter expressions that select messages from a stream: property
// filters, and the subset of SQL filters that RabbitMQ 4.2 implements.
package filter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/frames/amqp10"
)

// maxFields limits the entries of a property filter.
const maxFields = 16

// Predicate reports whether a message matches.
type Predicate func(*amqp10.Message) bool

// All returns the conjunction of predicates.
func All(predicates []Predicate) Predicate {
	return func(m *amqp10.Message) bool {
		return !slices.ContainsFunc(predicates, func(p Predicate) bool { return !p(m) })
	}
}

// Compile returns the predicate of a filter, which aliases v. It is nil for other kinds of filter.
func Compile(d amqp10.Descriptor, v amqp10.Value) (Predicate, error) {
	switch d {
	case amqp10.DescSQLFilter:
		text, _ := v.Text()
		return SQL(text)
	case amqp10.DescPropertiesFilter:
		return compileFields(v.Entries(), property)
	case amqp10.DescApplicationPropertiesFilter:
		return compileFields(v.Entries(), applicationProperty)
	}
	return nil, nil
}

var propertyNames = []string{
	"message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
	"absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id",
}

// property returns nil for an unknown name.
func property(name string) expression {
	index := slices.Index(propertyNames, name)
	if index < 0 {
		return nil
	}
	return func(m *amqp10.Message) value { return valueOf(m.Property(index)) }
}

func applicationProperty(name string) expression {
	return func(m *amqp10.Message) value { return valueOf(m.Application.Entries().Get(name)) }
}

func compileFields(entries amqp10.Entries, lookup func(string) expression) (Predicate, error) {
	var predicates []Predicate
	for key, reference := range entries.All {
		name, ok := key.Text()
		field := lookup(name)
		if !ok || field == nil {
			return nil, fmt.Errorf("unknown field '%s'", name)
		}
		matches, err := compileReference(reference)
		if err != nil {
			return nil, fmt.Errorf("field '%s': %w", name, err)
		}
		predicates = append(predicates, func(m *amqp10.Message) bool { return matches(field(m)) })
	}
	if len(predicates) == 0 || len(predicates) > maxFields {
		return nil, fmt.Errorf("expected a map with 1 to %d entries", maxFields)
	}
	return All(predicates), nil
}

func compileReference(reference amqp10.Value) (func(value) bool, error) {
	want := valueOf(reference)
	switch {
	case reference.IsNull():
		return func(v value) bool { return v.kind != unknown }, nil
	case want.kind == unknown:
		return nil, errors.New("the value must have a simple type")
	case reference.Type() != amqp10.TypeString || !strings.HasPrefix(want.text, "&"):
	case strings.HasPrefix(want.text, "&p:"):
		return func(v value) bool { return v.kind == text && strings.HasPrefix(v.text, want.text[3:]) }, nil
	case strings.HasPrefix(want.text, "&s:"):
		return func(v value) bool { return v.kind == text && strings.HasSuffix(v.text, want.text[3:]) }, nil
	case strings.HasPrefix(want.text, "&&"):
		want.text = want.text[1:]
	default:
		return nil, errors.New("a leading & must be followed by p:, s: or &")
	}
	return func(v value) bool { return compare("=", v, want) == yes }, nil
}
