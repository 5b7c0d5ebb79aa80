package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// accepts reports whether v has the type and the range of want. It disregards want.AlsoText.
func accepts(want queuekey.Value, v table.Value) (ok bool) {
	switch want.Kind {
	case queuekey.Any:
		return true
	case queuekey.Integer:
		n, isInt := v.AsInt()
		return isInt && want.Min <= n && n <= want.Max
	case queuekey.Boolean:
		return v.Kind == table.Bool
	case queuekey.Ratio:
		_, ok = parseRatio(v)
		return ok
	case queuekey.Rate:
		_, ok = parseRate(v)
		return ok
	case queuekey.GroupSource:
		ok = isGroupSource(v.Str)
	case queuekey.Text:
		ok = true
	case queuekey.NonEmptyText:
		ok = v.Str != ""
	case queuekey.Choice:
		ok = slices.Contains(want.Choices, v.Str)
	case queuekey.Age:
		_, ok = ParseAge(v.Str)
	case queuekey.CleanupPolicy:
		_, _, ok = parseCleanupPolicy(v.Str)
	}
	return ok && v.Kind == table.String
}

// fromText returns the integer or Boolean that v spells, or else v.
func fromText(v table.Value) table.Value {
	if n, ok := loose(v); ok {
		return table.IntValue(n)
	}
	if isOn(v) || v.Kind == table.String && (v.Str == "false" || v.Str == "False") {
		return table.BoolValue(isOn(v))
	}
	return v
}

// checkValue returns RabbitMQ's reason for refusing an argument, which is an Erlang term, or "".
func checkValue(k *queuekey.Key, v table.Value) string {
	want := k.Value
	switch n, isInt := v.AsInt(); {
	case accepts(want, v), want.AlsoText && accepts(want, fromText(v)):
		return ""
	case want.Kind == queuekey.Integer && !isInt:
		return quote("expected integer, got " + v.Kind.String())
	case want.Kind == queuekey.Integer:
		return outOfRange(k, n)
	case want.Kind != queuekey.Ratio && want.Kind != queuekey.Rate && v.Kind != want.WireKind():
		return "{unacceptable_type," + v.Kind.String() + "}"
	}
	return refusal(k, v.Str)
}

func outOfRange(k *queuekey.Key, n int64) string {
	switch {
	case n < 0 && k.Value.Min <= 1: // a range that starts higher has one text for all numbers
		return fmt.Sprintf("{value_negative,%d}", n)
	case k.Refusal != "":
		return refusal(k, strconv.FormatInt(n, 10))
	case n == 0:
		return "{value_zero,0}"
	}
	return fmt.Sprintf("{value_too_large,%d}", n)
}

func refusal(k *queuekey.Key, value string) string {
	return strings.ReplaceAll(k.Refusal, "%v", escape(value))
}

// checkArgument is checkValue with the rules that depend on a queue's other arguments.
func checkArgument(k *queuekey.Key, v table.Value, all table.Table) string {
	if k.Feature == queuekey.Deduplication {
		return checkDedupArgument(k, v, all)
	}
	reason := checkValue(k, v)
	if reason == "" && k.Name == "dead-letter-routing-key" {
		if _, ok := all.Get("x-dead-letter-exchange"); !ok {
			return "routing_key_but_no_dlx_defined"
		}
	}
	return reason
}

// checkPolicyValue returns RabbitMQ's error text for a value in a policy, or "".
func checkPolicyValue(k *queuekey.Key, v table.Value) string {
	if accepts(k.ValueInPolicy(), v) {
		return ""
	}
	return term(v) + " is not a valid " + k.Noun
}

// quote prints a string as an Erlang term.
func quote(s string) string { return `"` + escape(s) + `"` }

func escape(s string) string { return strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) }
