package policy

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
)

func streamWith(fields ...table.Field) table.Table {
	return append(table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}, fields...)
}

func TestRedeclaringAStreamWithCleanupArguments(t *testing.T) {
	retention := func(ms int64) table.Field { return table.Field{Name: "x-retention-ms", Value: table.IntValue(ms)} }
	age := func(text string) table.Field { return table.Field{Name: "x-max-age", Value: table.StringValue(text)} }
	current := streamWith(retention(1500), table.Field{Name: "x-cleanup-policy", Value: table.StringValue("delete")})
	for name, c := range map[string]struct {
		received table.Table
		want     bool
	}{
		"the same value":                {streamWith(retention(1500)), true},
		"no value":                      {streamWith(), true},
		"the age of earlier releases":   {streamWith(age("2s")), true},
		"another age":                   {streamWith(age("1s")), false},
		"another value":                 {streamWith(retention(1000)), false},
		"an argument that it never had": {streamWith(table.Field{Name: "x-segment-ms", Value: table.IntValue(1)}), false},
	} {
		if text, ok := Equivalent(current, c.received, "queue"); ok != c.want {
			t.Errorf("%s: equivalent is %t: %s", name, ok, text)
		}
	}
}

// Earlier releases stored these arguments with any value and on any queue.
func TestStoredCleanupArgumentsNeedNotBeValid(t *testing.T) {
	soon := table.Field{Name: "x-retention-ms", Value: table.StringValue("soon")}
	for reason, args := range map[string]table.Table{"invalid value": streamWith(soon), "applies only to streams": {soon}} {
		s, bad := Parse(args, Properties{Durable: true}, "queue")
		retention, _ := ExactRetention(args)
		ignored := s.Ignored(args, nil)
		if bad != nil || retention != 0 || len(ignored) != 1 || ignored[0] != "x-retention-ms ("+reason+")" {
			t.Errorf("%v: error %v, retention %d, ignored %q", args, bad, retention, ignored)
		}
	}
	if _, bad := CheckCleanup(streamWith(soon), "queue"); bad == nil {
		t.Error("a new stream accepts the value")
	}
}
