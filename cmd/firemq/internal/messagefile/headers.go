package messagefile

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

// Headers are plain JSON, so that they are easy to query and edit. A second tree of the same shape
// names the type of each value that would otherwise be read back as another type.

// scalarType is a type that header_types can name.
type scalarType struct {
	name   string
	kind   table.Kind
	bits   int // of an integer
	signed bool
}

var scalarTypes = []scalarType{
	{"int8", table.Int8, 8, true},
	{"uint8", table.Uint8, 8, false},
	{"int16", table.Int16, 16, true},
	{"uint16", table.Uint16, 16, false},
	{"int32", table.Int32, 32, true},
	{"uint32", table.Uint32, 32, false},
	{"int64", table.Int64, 64, true},
	{"timestamp", table.Time, 64, true},
	{name: "float32", kind: table.Float32},
	{name: "float64", kind: table.Float64},
	{name: "decimal", kind: table.Decimal},
	{name: "bytes", kind: table.Bytes},
	{name: "string_base64", kind: table.String},
}

// encodeTable keeps the first of several fields with one name, as table.Table.Get does.
func encodeTable(t table.Table) (values, types map[string]any) {
	values, types = map[string]any{}, map[string]any{}
	for _, f := range t {
		name := string(escape(f.Name))
		if _, duplicate := values[name]; duplicate {
			continue
		}
		value, typ := encodeValue(f.Value)
		values[name] = value
		if typ != nil {
			types[name] = typ
		}
	}
	return values, types
}

// encodeValue returns a nil type if the JSON value implies it.
func encodeValue(v table.Value) (value, typ any) {
	switch v.Kind {
	case table.Nested:
		values, types := encodeTable(v.Table)
		if len(types) == 0 {
			return values, nil
		}
		return values, types
	case table.Array:
		values, types := make([]any, len(v.List)), make([]any, len(v.List))
		for i, item := range v.List {
			values[i], types[i] = encodeValue(item)
			if types[i] != nil {
				typ = types
			}
		}
		return values, typ
	}
	value, implied := encodeScalar(v)
	if implied {
		return value, nil
	}
	return value, scalarTypes[slices.IndexFunc(scalarTypes, func(t scalarType) bool { return t.kind == v.Kind })].name
}

func encodeScalar(v table.Value) (value any, typeImplied bool) {
	switch v.Kind {
	case table.Void, table.Bool, table.Int64, table.Long:
		return v.Any(), true
	case table.String:
		if utf8.ValidString(v.Str) {
			return v.Str, true
		}
		return []byte(v.Str), false
	case table.Float32, table.Float64:
		f, _ := v.AsFloat()
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return fmt.Sprint(f), false
		}
		return f, v.Kind == table.Float64 && f != math.Trunc(f)
	case table.Decimal: // the number of digits after the point is its scale
		digits := fmt.Sprintf("%0*d", int(v.Scale)+1, v.Num)
		point := len(digits) - int(v.Scale)
		return json.Number(strings.TrimSuffix(digits[:point]+"."+digits[point:], ".")), false
	}
	return v.Any(), false
}

// decodeTable ignores the type of a header that has been removed.
func decodeTable(values, types map[string]any) (table.Table, error) {
	var t table.Table
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v, err := decodeValue(values[name], types[name])
		if err != nil {
			return nil, fmt.Errorf("%.60q: %w", name, err)
		}
		t = append(t, table.Field{Name: text(name).unescape(), Value: v})
	}
	return t, nil
}

func decodeValue(value, typ any) (table.Value, error) {
	switch value := value.(type) {
	case map[string]any:
		if types, ok := typ.(map[string]any); ok || typ == nil {
			t, err := decodeTable(value, types)
			return table.TableValue(t), err
		}
	case []any:
		if types, ok := typ.([]any); ok || typ == nil {
			return decodeArray(value, types)
		}
	case json.Number:
		// An integer that is too large must not silently become a float.
		implied := "int64"
		if strings.ContainsAny(string(value), ".eE") {
			implied = "float64"
		}
		if name, ok := typ.(string); ok || typ == nil {
			return decodeScalar(string(value), cmp.Or(name, implied))
		}
	case string:
		if name, ok := typ.(string); ok {
			return decodeScalar(value, name)
		}
	}
	if typ != nil {
		return table.Value{}, fmt.Errorf("the value does not have the type %.60q; %s", fmt.Sprint(typ), typeFix)
	}
	return table.FromAny(value)
}

const typeFix = "correct the value or its entry in header_types"

func decodeArray(values, types []any) (table.Value, error) {
	if types == nil {
		types = make([]any, len(values))
	}
	if len(types) != len(values) { // the remaining types could belong to other items
		return table.Value{}, fmt.Errorf("the array has %d items and %d types; %s", len(values), len(types), typeFix)
	}
	array := table.ArrayValue()
	for i := range values {
		item, err := decodeValue(values[i], types[i])
		if err != nil {
			return table.Value{}, fmt.Errorf("item %d: %w", i+1, err)
		}
		array.List = append(array.List, item)
	}
	return array, nil
}

func decodeScalar(literal, typeName string) (table.Value, error) {
	var known []string
	for _, t := range scalarTypes {
		if t.name != typeName {
			known = append(known, t.name)
			continue
		}
		v, err := t.parse(literal)
		if err != nil {
			return v, fmt.Errorf("%.60q is not a valid value of the type %s; %s", literal, t.name, typeFix)
		}
		return v, nil
	}
	return table.Value{}, fmt.Errorf("unknown type %.60q; use %s", typeName, strings.Join(known, ", "))
}

func (t scalarType) parse(literal string) (table.Value, error) {
	switch {
	case t.signed:
		n, err := strconv.ParseInt(literal, 10, t.bits)
		return table.Value{Kind: t.kind, Num: uint64(n)}, err
	case t.bits > 0:
		n, err := strconv.ParseUint(literal, 10, t.bits)
		return table.Value{Kind: t.kind, Num: n}, err
	case t.kind == table.Float32:
		f, err := strconv.ParseFloat(literal, 32)
		return table.Value{Kind: t.kind, Num: uint64(math.Float32bits(float32(f)))}, err
	case t.kind == table.Float64:
		f, err := strconv.ParseFloat(literal, 64)
		return table.FloatValue(f), err
	case t.kind == table.Decimal:
		return parseDecimal(literal)
	}
	b, err := base64.StdEncoding.DecodeString(literal)
	return table.Value{Kind: t.kind, Str: string(b)}, err
}

// parseDecimal also accepts an exponent, which jq and Python write for small numbers.
func parseDecimal(literal string) (table.Value, error) {
	mantissa, exponent, _ := strings.Cut(strings.ToLower(literal), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	shift, err := strconv.ParseInt(cmp.Or(exponent, "0"), 10, 16)
	scale := len(fraction) - int(shift)
	if err != nil || scale > math.MaxUint8 || whole == "" {
		return table.Value{}, strconv.ErrSyntax
	}
	n, err := strconv.ParseUint(whole+fraction+strings.Repeat("0", max(-scale, 0)), 10, 32)
	return table.Value{Kind: table.Decimal, Num: n, Scale: uint8(max(scale, 0))}, err
}
