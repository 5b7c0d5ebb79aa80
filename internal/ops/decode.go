package ops

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
)

// Source is a received request.
type Source interface {
	// Values returns all values of a parameter or a header.
	Values(place Place, name string) []string
	// Object is called only for a request type with fields in the body.
	Object() (jsonobject.Object, error)
}

// Decode fills the struct that in points at, with RabbitMQ's conversions and error texts. It checks
// the query, unknown keys if strict is set, missing keys, and then each field in order. An error is
// a *jsonobject.Error, or that of the source.
func Decode(in any, from Source, strict bool) error {
	v := reflect.ValueOf(in).Elem()
	var inBody []Field
	for _, f := range Fields(v.Type()) {
		if f.Place == InBody {
			inBody = append(inBody, f)
			continue
		}
		err := f.decodeText(v.FieldByIndex(f.Index), from.Values(f.Place, f.Name))
		if err != nil {
			return err
		}
	}
	if inBody == nil {
		return nil
	}
	object, err := from.Object()
	if err != nil {
		return err
	}
	return decodeObject(v, inBody, object, strict)
}

// target returns a pointer to the value of a field. It allocates that of an optional field.
func target(field reflect.Value) any {
	if field.Kind() != reflect.Pointer {
		return field.Addr().Interface()
	}
	field.Set(reflect.New(field.Type().Elem()))
	return field.Interface()
}

func (f *Field) decodeText(field reflect.Value, values []string) (err error) {
	text := f.Default
	if len(values) > 0 {
		text = values[0]
	} else if text == "" {
		return nil
	}
	switch to := target(field).(type) {
	case *string:
		*to = text
	case *[]string:
		*to = values
	case *bool:
		*to = text == "true"
	case *int:
		*to, err = ParseNumber(f.Name, text, f.Min, f.Max)
	case rawField:
		to.set(text)
	default:
		panic("BUG: ops: cannot decode the parameter " + f.Name)
	}
	return err
}

// ParseNumber converts a parameter. Both bounds are valid values.
func ParseNumber(name, text string, low, high int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < low || n > high {
		return 0, jsonobject.Invalidf("%s must be a number from %d to %d", name, low, high)
	}
	return n, nil
}

func decodeObject(v reflect.Value, fields []Field, object jsonobject.Object, strict bool) error {
	var known, required []string
	for _, f := range fields {
		known = append(known, f.Name)
		if _, present := object[f.Name]; f.Required && !(present && f.Nullable) {
			required = append(required, f.Name)
		}
	}
	if strict {
		if err := CheckKeys(object, known); err != nil {
			return err
		}
	}
	if err := object.Require(required...); err != nil {
		return err
	}
	for _, f := range fields {
		value, present := object[f.Name]
		if !present || value == nil && f.Nullable {
			if f.Default == "" {
				continue
			}
			value = f.Default
		}
		err := f.decodeValue(v.FieldByIndex(f.Index), value, strict)
		if err != nil && !f.Lenient {
			return err
		}
	}
	return nil
}

// CheckKeys refuses unknown keys. A misspelt filter would otherwise select all messages.
func CheckKeys(object jsonobject.Object, known []string) error {
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if !slices.Contains(known, key) {
			return jsonobject.Invalidf("%s is not known: %s", key, strings.Join(known, ", "))
		}
	}
	return nil
}

func (f *Field) decodeValue(field reflect.Value, value any, strict bool) (err error) {
	member := jsonobject.Object{f.Name: value}
	switch to := target(field).(type) {
	case *string:
		read := member.Text
		if f.NonNull {
			read = member.NonNullText
		}
		*to, err = read(f.Name)
	case *bool:
		*to, err = member.Bool(f.Name, false)
	case *int:
		*to, err = member.Int(f.Name, 0)
	case *[]string:
		*to, err = f.decodeStrings(value)
	case *Arguments, *QueueArguments:
		if value == nil && f.NonNull {
			return jsonobject.Invalid("null_not_allowed")
		}
		_, err = member.Table(f.Name)
		object, _ := value.(map[string]any) // an empty list is also valid
		field.Set(reflect.ValueOf(object))
	case rawField:
		to.set(value)
	default:
		return f.decodeNested(reflect.Indirect(field), value, strict)
	}
	return err
}

func (f *Field) decodeStrings(value any) ([]string, error) {
	list, ok := value.([]any)
	if !ok {
		return nil, jsonobject.Invalid([]string{"not_list", f.Name})
	}
	texts := make([]string, len(list))
	for i, item := range list {
		texts[i], ok = item.(string)
		if !ok {
			return nil, jsonobject.Invalid([]string{"not_string", f.Name})
		}
	}
	return texts, nil
}

// decodeNested fills a struct or a map[string]any.
func (f *Field) decodeNested(field reflect.Value, value any, strict bool) error {
	object, ok := value.(map[string]any)
	if !ok {
		return jsonobject.Invalid([]string{"not_json_object", f.Name})
	}
	if field.Kind() == reflect.Struct {
		return decodeObject(field, Fields(field.Type()), object, strict)
	}
	field.Set(reflect.ValueOf(object))
	return nil
}

// Arguments is an AMQP field table.
type Arguments map[string]any

// Table converts arguments that Decode has accepted.
func Table[A Arguments | QueueArguments](a A) table.Table {
	t, err := jsonobject.Object{"": map[string]any(a)}.Table("")
	if err != nil {
		panic("BUG: ops: unchecked arguments: " + err.Error())
	}
	return t
}
