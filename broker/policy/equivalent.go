package policy

import (
	"fmt"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// Equivalent compares the arguments of an existing queue with those of a new declare and gives
// the text of the first difference. Only arguments that the queue's type knows count, and a
// declare that asks for no type is content with the one that the queue has.
func Equivalent(current, received table.Table, resource string) (text string, ok bool) {
	t := typeOf(current)
	for _, k := range strictArguments {
		switch name := k.ArgumentName(); {
		case !t.has(k):
		case name == "x-consumer-timeout": // RabbitMQ does not compare it; the first value stays
		case name == "x-max-age" && standsForRetention(current, received):
		case name == "x-queue-type":
			if v, asked := received.Get(name); asked && (v.Kind != table.String || v.Str != t.String()) {
				return inequivalent(name, resource, bare(v), "'"+t.String()+"'"), false
			}
		default:
			if text, ok := EquivalentArg(name, current, received, resource); !ok {
				return text, false
			}
		}
	}
	// Programs that were written for earlier releases omit these, also for a topic whose Kafka
	// settings are now stored in them.
	for _, f := range received {
		if k := queuekey.OfArgument(f.Name); k.Check != queuekey.WhenNew || !t.has(k) || sameLocalLimit(current, f) {
			continue
		}
		if text, ok := EquivalentArg(f.Name, current, received, resource); !ok {
			return text, false
		}
	}
	return "", true
}

// standsForRetention reports whether a declare has the x-max-age that earlier releases stored for
// Kafka's retention.ms, and the stream has the x-retention-ms that this release stores.
func standsForRetention(current, received table.Table) bool {
	_, hasAge := current.Get("x-max-age")
	retention, _ := ExactRetention(current)
	text, _ := received.Get("x-max-age")
	age, _ := ParseAge(text.Str)
	return !hasAge && retention > 0 && age/1000 == (retention-1)/1000+1
}

// EquivalentArg compares one argument of an existing queue or exchange with the one received.
// Integers of any width compare by value, strings and byte arrays by their octets.
func EquivalentArg(key string, current, received table.Table, resource string) (text string, ok bool) {
	c, hasC := current.Get(key)
	r, hasR := received.Get(key)
	switch {
	case !hasC && !hasR:
		return "", true
	case hasC && !hasR:
		return inequivalent(key, resource, "none", typed(c)), false
	case hasR && !hasC:
		return inequivalent(key, resource, typed(r), "none"), false
	case (c.Kind == r.Kind || c.IsInt() && r.IsInt() || isText(c) && isText(r)) && table.Equal(c, r):
		return "", true
	}
	return inequivalent(key, resource, bare(r), bare(c)), false
}

func isText(v table.Value) bool { return v.Kind == table.String || v.Kind == table.Bytes }

func bare(v table.Value) string { return "'" + v.String() + "'" }

func typed(v table.Value) string {
	return fmt.Sprintf("the value %s of type '%s'", bare(v), v.Kind)
}

func inequivalent(key, resource, received, current string) string {
	return fmt.Sprintf("inequivalent arg '%s' for %s: received %s but current is %s", key, resource, received, current)
}
