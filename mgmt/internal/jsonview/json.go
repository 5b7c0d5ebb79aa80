// Package jsonview encodes API responses. Unlike encoding/json it writes only the requested columns,
// sorts by a field that the client names, and encodes a long list one element at a time. Names
// keep their bytes, even invalid UTF-8, so that a client can send them back.
package jsonview

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/firemq/firemq/mgmt/api"
)

// Columns picks fields of objects, a tree by name. nil picks everything.
type Columns map[string]Columns

// ParseColumns reads "name,message_stats.publish".
func ParseColumns(s string) Columns {
	if s == "" {
		return nil
	}
	all := make(Columns)
	for path := range strings.SplitSeq(s, ",") {
		at := all
		names := strings.Split(path, ".")
		for i, p := range names {
			sub, known := at[p]
			switch {
			case known && sub == nil: // all of it already
			case i == len(names)-1:
				at[p] = nil
			case !known:
				sub = make(Columns)
				at[p] = sub
			}
			if at[p] == nil {
				break
			}
			at = at[p]
		}
	}
	return all
}

// pick says whether the field is wanted, and what of it.
func (c Columns) pick(name string) (sub Columns, wanted bool) {
	if c == nil {
		return nil, true
	}
	sub, wanted = c[name]
	return sub, wanted
}

// field is one JSON field of a struct.
type field struct {
	name      string
	quoted    string // "name":
	index     []int
	omitEmpty bool
	part      Parts // that it belongs to
}

// Parts of an object are what a view of it can leave out, if no field of theirs is asked for, because they take longer than
// all the rest. A field says so by its tag "part", with the name here.
type Parts uint8

const (
	PartRates      Parts = 1 << iota // changes a second and samples, and counters that have them
	PartHead                         // what is known of the messages that leave next
	PartSettings                     // what a queue was declared with, policies, who consumes it
	PartProperties                   // of connections
	PartAddresses                    // of connections, and names made of them
	PartPartitions                   // of Kafka groups
	AllParts       = PartRates | PartHead | PartSettings | PartProperties | PartAddresses | PartPartitions
)

var partNames = map[string]Parts{
	"": 0, "rates": PartRates, "head": PartHead, "settings": PartSettings, "properties": PartProperties, "addresses": PartAddresses,
	"partitions": PartPartitions,
}

// PartsOf are those that the columns of a type need.
func PartsOf[T any](c Columns) (need Parts) {
	t := reflect.TypeFor[T]()
	if c == nil || t.Kind() != reflect.Struct {
		return AllParts
	}
	for _, f := range fieldsOf(t) {
		if _, wanted := c.pick(f.name); wanted {
			need |= f.part
		}
	}
	return need
}

var plans sync.Map // reflect.Type -> []field

// fieldsOf lists the JSON fields of a struct type, those of embedded structs among them.
func fieldsOf(t reflect.Type) []field {
	if p, ok := plans.Load(t); ok {
		return p.([]field)
	}
	var list []field
	for _, f := range reflect.VisibleFields(t) {
		name, opts, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || name == "-" || f.Anonymous && name == "" {
			continue
		}
		if name == "" {
			name = f.Name
		}
		part, known := partNames[f.Tag.Get("part")]
		if !known {
			panic("BUG: jsonview: " + name + " is of no part")
		}
		list = append(list, field{name, string(appendText(nil, name)) + ":", f.Index, opts == "omitempty", part})
	}
	plans.Store(t, list)
	return list
}

// Encode writes v as JSON behind dst: those fields of it that the columns pick, or of its elements if
// it is a list.
func Encode(dst []byte, v any, c Columns) []byte { return appendValue(dst, reflect.ValueOf(v), c) }

// EncodeList writes what view makes of each item as a JSON array behind dst, one at a time: the views of a long list
// would take as much memory as its text.
func EncodeList[S, T any](dst []byte, list []S, view func(*S) T, c Columns) []byte {
	const sample = 16
	var shown T
	v := reflect.ValueOf(&shown).Elem()
	dst = append(dst, '[')
	for i := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		if i == sample {
			dst = slices.Grow(dst, len(dst)/sample*(len(list)-sample)*9/8)
		}
		shown = view(&list[i])
		dst = appendValue(dst, v, c)
	}
	return append(dst, ']')
}

var (
	statsType = reflect.TypeFor[api.Stats]()
	rawType   = reflect.TypeFor[json.RawMessage]()
	bytesType = reflect.TypeFor[[]byte]()
)

func appendValue(dst []byte, v reflect.Value, c Columns) []byte {
	switch v.Kind() {
	case reflect.Invalid:
		return append(dst, "null"...)
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return append(dst, "null"...)
		}
		return appendValue(dst, v.Elem(), c)
	case reflect.Bool:
		return strconv.AppendBool(dst, v.Bool())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return strconv.AppendInt(dst, v.Int(), 10)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return strconv.AppendUint(dst, v.Uint(), 10)
	case reflect.Float32, reflect.Float64:
		return AppendFloat(dst, v.Float())
	case reflect.String:
		if v.Type() == reflect.TypeFor[json.Number]() {
			return append(dst, v.String()...)
		}
		return appendText(dst, v.String())
	case reflect.Struct:
		return appendStruct(dst, v, c)
	case reflect.Map:
		return appendMap(dst, v, c)
	case reflect.Slice, reflect.Array:
		switch v.Type() {
		case statsType:
			return appendStats(dst, v.Interface().(api.Stats), c)
		case rawType:
			return append(dst, v.Bytes()...)
		case bytesType:
			return appendText(dst, string(v.Bytes()))
		}
		dst = append(dst, '[')
		for i := range v.Len() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendValue(dst, v.Index(i), c)
		}
		return append(dst, ']')
	}
	panic("BUG: jsonview: no JSON for " + v.Type().String())
}

func appendStruct(dst []byte, v reflect.Value, c Columns) []byte {
	dst = append(dst, '{')
	start := len(dst)
	fields := fieldsOf(v.Type())
	for i := range fields {
		f := &fields[i]
		sub, wanted := c.pick(f.name)
		if !wanted {
			continue
		}
		value := v.FieldByIndex(f.index)
		if f.omitEmpty && isEmpty(value) {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		if value.Kind() == reflect.Map {
			sub = nil // a field table is one value, as in RabbitMQ
		}
		dst = append(dst, f.quoted...)
		dst = appendValue(dst, value, sub)
	}
	return append(dst, '}')
}

func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map, reflect.Slice, reflect.String:
		return v.Len() == 0
	}
	return v.IsZero()
}

func appendMap(dst []byte, v reflect.Value, c Columns) []byte {
	dst = append(dst, '{')
	start := len(dst)
	keys := make([]string, 0, v.Len())
	for _, k := range v.MapKeys() {
		keys = append(keys, k.String())
	}
	slices.Sort(keys)
	for _, k := range keys {
		sub, wanted := c.pick(k)
		if !wanted {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst = appendText(dst, k)
		dst = append(dst, ':')
		dst = appendValue(dst, v.MapIndex(reflect.ValueOf(k)), sub)
	}
	return append(dst, '}')
}

// appendStats writes counters as RabbitMQ does: "publish":7,"publish_details":{"rate":0.2}.
func appendStats(dst []byte, stats api.Stats, c Columns) []byte {
	dst = append(dst, '{')
	start := len(dst)
	for i := range stats {
		s := &stats[i]
		if _, wanted := c.pick(s.Name); wanted {
			if len(dst) > start {
				dst = append(dst, ',')
			}
			dst = appendText(dst, s.Name)
			dst = strconv.AppendUint(append(dst, ':'), s.Total, 10)
		}
		if sub, wanted := c.pick(s.Name + "_details"); wanted {
			if len(dst) > start {
				dst = append(dst, ',')
			}
			dst = append(appendText(dst, s.Name+"_details"), ':')
			dst = appendValue(dst, reflect.ValueOf(s.Details), sub)
		}
	}
	return append(dst, '}')
}

// AppendFloat writes 0.0, 2.5 or 1e+21: with a point or an exponent, as a float of RabbitMQ's has.
func AppendFloat(dst []byte, f float64) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(dst, "null"...)
	}
	if f == math.Trunc(f) && math.Abs(f) < 1e15 { // most are 0
		return append(strconv.AppendInt(dst, int64(f), 10), ".0"...)
	}
	start := len(dst)
	dst = strconv.AppendFloat(dst, f, 'g', -1, 64)
	if !slices.ContainsFunc(dst[start:], func(b byte) bool { return b == '.' || b == 'e' }) {
		dst = append(dst, ".0"...)
	}
	return dst
}

const hex = "0123456789abcdef"

// appendText quotes s. Bytes that are no UTF-8 stay as they are.
func appendText(dst []byte, s string) []byte {
	dst = append(dst, '"')
	done := 0
	for i := range len(s) {
		b := s[i]
		if b >= ' ' && b != '"' && b != '\\' {
			continue
		}
		dst = append(dst, s[done:i]...)
		done = i + 1
		switch b {
		case '"', '\\':
			dst = append(dst, '\\', b)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', hex[b>>4], hex[b&15])
		}
	}
	dst = append(dst, s[done:]...)
	return append(dst, '"')
}

// at finds the value at a path of field names; the zero Value if there is none.
func at(v reflect.Value, path []string) reflect.Value {
	for v.IsValid() && (v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface) {
		v = v.Elem()
	}
	if len(path) == 0 || !v.IsValid() {
		return v
	}
	switch v.Kind() {
	case reflect.Struct:
		for _, f := range fieldsOf(v.Type()) {
			if f.name == path[0] {
				return at(v.FieldByIndex(f.index), path[1:])
			}
		}
	case reflect.Map:
		return at(v.MapIndex(reflect.ValueOf(path[0])), path[1:])
	case reflect.Slice:
		if v.Type() == statsType {
			for _, s := range v.Interface().(api.Stats) {
				switch path[0] {
				case s.Name:
					return reflect.ValueOf(s.Total)
				case s.Name + "_details":
					return at(reflect.ValueOf(s.Details), path[1:])
				}
			}
		}
	}
	return reflect.Value{}
}

// fieldAt is where the field at a path of names is in a struct, as far as structs go, and the names behind it.
func fieldAt(t reflect.Type, path []string) (index []int, rest []string) {
	for len(path) > 0 && t.Kind() == reflect.Struct {
		fields := fieldsOf(t)
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == path[0] })
		if i < 0 {
			break
		}
		t = t.FieldByIndex(fields[i].index).Type
		index, path = append(index, fields[i].index...), path[1:]
	}
	return index, path
}

// FieldKey returns a function that reads the field at path from the view of an item. A missing field is
// the least key. The view has only the parts that the field needs, and is not kept.
func FieldKey[S, T any](path string, view func(*S, Parts) T) func(*S) Key {
	names := strings.Split(path, ".")
	need := PartsOf[T](Columns{names[0]: nil})
	index, names := fieldAt(reflect.TypeFor[T](), names)
	var shown T
	field := reflect.ValueOf(&shown).Elem()
	if index != nil {
		field = field.FieldByIndex(index)
	}
	return func(item *S) Key {
		shown = view(item, need)
		return keyOf(at(field, names))
	}
}

func keyOf(v reflect.Value) Key {
	switch v.Kind() {
	case reflect.Invalid:
		return Key{}
	case reflect.Bool:
		if v.Bool() {
			return Key{text: "true"}
		}
		return Key{text: "false"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return Key{number: float64(v.Int())}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return Key{number: float64(v.Uint())}
	case reflect.Float32, reflect.Float64:
		return Key{number: v.Float()}
	case reflect.String:
		return Key{text: v.String()}
	}
	return Key{text: string(appendValue(nil, v, nil))}
}
