package policy

import (
	"cmp"
	"reflect"
	"slices"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// examples returns two valid values of a key, the lower one first.
func examples(k *queuekey.Key) (low, high table.Value) {
	switch v := k.Value; v.Kind {
	case queuekey.Integer:
		return table.IntValue(max(v.Min, 1)), table.IntValue(min(v.Max, 100))
	case queuekey.Boolean:
		return table.BoolValue(false), table.BoolValue(true)
	case queuekey.Choice:
		return str(v.Choices[0]), str(v.Choices[1])
	case queuekey.CleanupPolicy:
		return str("compact"), str("delete")
	case queuekey.Rate:
		return str("0.5"), table.IntValue(2)
	case queuekey.GroupSource:
		return str("routing-key"), str("header:key")
	case queuekey.Ratio:
		return table.IntValue(0), table.IntValue(1)
	}
	return str("1D"), str("2D")
}

// declareWith validates a new queue that has the argument and the prerequisites of all keys.
func declareWith(t Type, k *queuekey.Key, v table.Value) (table.Table, Settings, *Invalid) {
	all := args("x-queue-type", str(t.String()))
	if t != Stream {
		all.Set("x-dead-letter-exchange", str("dlx"))
		all.Set("x-message-deduplication", table.BoolValue(true))
	}
	if k.Name == groupConcurrency {
		all.Set("x-group-by", str("routing-key"))
	}
	all.Set(k.ArgumentName(), v)
	s, bad := Parse(all, Properties{Durable: true}, "q")
	bad = cmp.Or(bad, Compatibility{}.CheckNew(t, all, "q"))
	if bad == nil && t == Stream {
		_, bad = CheckCleanup(all, "q")
	}
	if err := CheckOffloading(all, nil, true); err != nil {
		bad = invalid("%v", err)
	}
	return all, s, bad
}

func typesWith(k *queuekey.Key) []Type {
	return slices.DeleteFunc([]Type{Classic, Quorum, Stream}, func(t Type) bool { return !t.has(k) })
}

func TestEveryKeyIsValidated(t *testing.T) {
	for _, k := range queuekey.All {
		valid, _ := examples(k)
		for want, v := range map[bool]table.Value{true: valid, false: table.ArrayValue()} {
			for _, queueType := range typesWith(k) {
				_, _, bad := declareWith(queueType, k, v)
				if (bad == nil) != (want || k.Check == queuekey.Never || k.Value.Kind == queuekey.Any) {
					t.Errorf("%s=%v on a %s queue: error %v", k.ArgumentName(), v, queueType, bad)
				}
			}
			for _, operator := range []bool{false, true} {
				definition := args(retryMin, i32(1))
				definition.Set(k.Name, v)
				_, err := Make("p", "", definition, 0, "all", operator)
				if (err == nil) != (want && k.InPolicy(operator)) {
					t.Errorf("%s=%v with operator=%t: error %v", k.Name, v, operator, err)
				}
			}
		}
	}
}

// The code that reads a key also merges it, and must do so as the row says.
func TestEveryKeyFollowsItsMergeRule(t *testing.T) {
	for _, k := range queuekey.All {
		if k.Merge == 0 || k.Feature == queuekey.Retention { // package streams merges those
			continue
		}
		effect := func(argument, inPolicy table.Value) []any {
			all, own, bad := declareWith(typesWith(k)[0], k, argument)
			if bad != nil {
				t.Fatal(bad)
			}
			p := &Policy{Definition: args(k.Name, inPolicy)}
			s := own.With(p.Definition)
			s.dedup = dedupSettings{} // has the unmerged arguments
			age, segment := StreamLimits(all, p.Definition)
			return []any{s, age, segment, StreamCleanup(all, p.Definition), StreamOffloading(all, p, nil)}
		}
		low, high := examples(k)
		if reflect.DeepEqual(effect(low, low), effect(high, high)) {
			t.Errorf("%s has no effect", k.Name)
		}
		for _, c := range []struct{ argument, inPolicy table.Value }{{low, high}, {high, low}} {
			want := [...]table.Value{queuekey.LowerWins: low, queuekey.ArgumentWins: c.argument, queuekey.PolicyWins: c.inPolicy}[k.Merge]
			if !reflect.DeepEqual(effect(c.argument, c.inPolicy), effect(want, want)) {
				t.Errorf("%s: the argument %v and the policy value %v do not give %v", k.Name, c.argument, c.inPolicy, want)
			}
		}
	}
}
