package headerpatch

import (
	"math"
	"reflect"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

func TestApply(t *testing.T) {
	type fields = map[string]any
	tiny := func(n int64) table.Value { return table.Value{Kind: table.Int8, Num: uint64(n)} }
	cents := func(n uint64) table.Value { return table.Value{Kind: table.Decimal, Scale: 2, Num: n} }
	header := func(v any) table.Table { return must.Get(table.FromMap(fields{"h": v}))(t) }
	for _, c := range []struct{ old, patch, want any }{
		{tiny(1), -128, tiny(-128)},
		{tiny(1), 128, 128},
		{tiny(1), "text", "text"},
		{1.5, 2, 2.0},
		{table.Value{Kind: table.Float32}, 2, table.Value{Kind: table.Float32, Num: uint64(math.Float32bits(2))}},
		{cents(1), 19.99, cents(1999)},
		{cents(1), 0.001, 0.001},
		{cents(1), -1, -1},
		{[]byte{0xff}, "a", []byte("a")},
		{[]any{fields{"at": table.TimeValue(1)}}, []any{fields{"at": 2}, 3}, []any{fields{"at": table.TimeValue(2)}, 3}},
		{fields{"a": []byte{0xff}, "b": nil, "c": 1}, fields{"c": nil, "d": fields{"e": 1}}, fields{"a": []byte{0xff}, "b": nil, "d": fields{"e": 1}}},
	} {
		if got := Apply(header(c.old), header(c.patch)); !reflect.DeepEqual(got, header(c.want)) {
			t.Errorf("%v patched with %v: got %#v", c.old, c.patch, got)
		}
	}
}
