package ops

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// Call is a request that a client is about to send. Op.At and Op.With create it.
type Call struct {
	spec   *Spec
	names  []string // one for each variable of the route
	fields any      // the operation's In, or nil

	Common Common
	// Document is the body of an operation without fields, such as an import. A []byte is sent unchanged.
	Document any
	// Preview asks what a destructive operation would do.
	Preview bool
	// NoStatistics sends disable_stats with a list that has this parameter only in RabbitMQ.
	NoStatistics bool
}

// Locator is the method At of any operation, for code that chooses among several.
type Locator func(names ...string) Call

// At returns a request without fields. names are the variables of the route, in order.
func (o *Op[In, Out]) At(names ...string) Call { return newCall((*Spec)(o), nil, names) }

// With is At for a request with fields.
func (o *Op[In, Out]) With(in In, names ...string) Call { return newCall((*Spec)(o), in, names) }

func newCall(spec *Spec, fields any, names []string) Call {
	if strings.Count(spec.Route, "{") != len(names) {
		panic("BUG: ops: wrong number of names for " + spec.Route)
	}
	return Call{spec: spec, names: names, fields: fields}
}

// Spec returns the operation.
func (c Call) Spec() *Spec { return c.spec }

// Columns restricts the response to a comma-separated list of fields.
func (c Call) Columns(list string) Call {
	c.Common.Columns = list
	return c
}

// Name returns the value of a variable, if the route has it.
func (c Call) Name(variable string) (name string, ok bool) {
	before, _, ok := strings.Cut(c.spec.Route, "{"+variable+"}")
	if !ok {
		return "", false
	}
	return c.names[strings.Count(before, "{")], true
}

// Path returns the escaped path, without a query.
func (c Call) Path() string {
	route := c.spec.Path()
	if c.Preview {
		route = api.PreviewPrefix + route
	}
	segments := strings.Split(route[1:], "/")
	for i, segment := range segments {
		if segment[0] == '{' {
			segments[i], _ = c.Name(strings.Trim(segment, "{}"))
		}
	}
	return api.Path(segments[0], segments[1:]...)
}

// Values returns the query or the headers.
func (c Call) Values(place Place) url.Values {
	values := url.Values{}
	for _, in := range []any{c.fields, c.Common} {
		for name, value := range encode(in, place) {
			list, ok := value.([]string)
			if !ok {
				list = []string{fmt.Sprint(value)}
			}
			values[name] = list
		}
	}
	if c.NoStatistics && place == InQuery {
		values.Set("disable_stats", "true")
	}
	return values
}

// Body returns the value to send as JSON, or nil.
func (c Call) Body() any {
	if object := encode(c.fields, InBody); object != nil {
		return object
	}
	return c.Document
}

// encode returns nil if in has no field in that place. It omits the optional fields that are zero,
// because an older broker can refuse their keys.
func encode(in any, place Place) (object map[string]any) {
	if in == nil {
		return nil
	}
	v := reflect.ValueOf(in)
	for _, f := range Fields(v.Type()) {
		if f.Place != place {
			continue
		}
		if object == nil {
			object = map[string]any{}
		}
		field := v.FieldByIndex(f.Index)
		if f.Required || f.Expected || f.Explicit || !field.IsZero() {
			object[f.Name] = encodeValue(reflect.Indirect(field).Interface())
		}
	}
	return object
}

func encodeValue(value any) any {
	if raw, ok := value.(interface{ get() any }); ok {
		value = raw.get()
	}
	// The structs of other packages have their own JSON encoding.
	t := reflect.TypeOf(value)
	if t != nil && t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[Call]().PkgPath() {
		return encode(value, InBody)
	}
	return value
}
