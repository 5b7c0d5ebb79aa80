// Package headerpatch applies a JSON merge patch (RFC 7386) to message headers.
//
// JSON has fewer types than AMQP. Fields that the patch omits therefore stay exactly as they are, and
// a new value takes the type of the value that it replaces if it fits.
package headerpatch

import (
	"math"
	"slices"

	"github.com/firemq/firemq/frames/table"
)

// Apply returns a patched copy of headers. A void value removes a field.
func Apply(headers, patch table.Table) (out table.Table) {
	pending := byName(patch)
	patched := make(map[string]bool)
	for _, f := range slices.Concat(headers, patch) {
		value, edited := pending[f.Name]
		switch {
		case !edited:
			out = append(out, f)
			continue
		case value.Kind == table.Void || patched[f.Name]:
		case value.Kind == table.Nested:
			out = append(out, table.Field{Name: f.Name, Value: table.TableValue(Apply(f.Value.Table, value.Table))})
		default:
			out = append(out, table.Field{Name: f.Name, Value: retype(value, f.Value)})
		}
		patched[f.Name] = true
	}
	return out
}

// byName keeps a large patch from taking quadratic time.
func byName(t table.Table) map[string]table.Value {
	values := make(map[string]table.Value, len(t))
	for _, f := range t {
		values[f.Name] = f.Value
	}
	return values
}

var integerRanges = map[table.Kind]struct{ least, most int64 }{
	table.Int8: {math.MinInt8, math.MaxInt8}, table.Uint8: {0, math.MaxUint8},
	table.Int16: {math.MinInt16, math.MaxInt16}, table.Uint16: {0, math.MaxUint16},
	table.Int32: {math.MinInt32, math.MaxInt32}, table.Uint32: {0, math.MaxUint32},
	table.Long: {math.MinInt64, math.MaxInt64}, table.Time: {0, math.MaxInt64},
}

// retype converts v to the type of old if it fits. It changes the items of v in place.
func retype(v, old table.Value) table.Value {
	for i := range min(len(v.List), len(old.List)) {
		v.List[i] = retype(v.List[i], old.List[i])
	}
	fields := byName(old.Table)
	for i, f := range v.Table {
		v.Table[i].Value = retype(f.Value, fields[f.Name])
	}
	n, isInteger := v.AsInt()
	x, isNumber := v.AsFloat()
	if isInteger {
		x, isNumber = float64(n), true
	}
	switch r, wasInteger := integerRanges[old.Kind]; {
	case wasInteger && isInteger && r.least <= n && n <= r.most, old.Kind == table.Bytes && v.Kind == table.String:
		v.Kind = old.Kind
	case !isNumber:
	case old.Kind == table.Float64:
		return table.FloatValue(x)
	case old.Kind == table.Float32 && math.Abs(x) <= math.MaxFloat32:
		return table.Value{Kind: table.Float32, Num: uint64(math.Float32bits(float32(x)))}
	case old.Kind == table.Decimal:
		old.Num = uint64(uint32(math.Round(x * math.Pow10(int(old.Scale)))))
		if old.Any() == x {
			return old
		}
	}
	return v
}
