package ops

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
)

// Place is the part of a request that holds a field. It is also the key of the tag with its name.
type Place string

const (
	InBody   Place = "json"
	InQuery  Place = "query"
	InHeader Place = "header"
)

// Field is a field of a struct, as its tags describe it.
type Field struct {
	Name  string
	Place Place
	Type  reflect.Type
	Index []int

	Doc      string // the tag "doc"
	Enum     string // the tag "enum", with commas; the handler checks it, because the errors differ
	Default  string // the tag "default"
	Min, Max int    // the tag "range", which an int in the query needs

	// The words of the tag "is".
	Required bool // the key must exist
	Expected bool // likewise, but the handler reports its absence
	Explicit bool // clients send the zero value too, because a broker can have another default
	Nullable bool // null is valid, and leaves the field unset
	NonNull  bool // null is invalid, although its type would accept it
	Lenient  bool // a value of another type leaves the field unset
	Audited  bool // the audit line has the value
	Secret   bool // the audit line has only the name
}

var fieldCache sync.Map // reflect.Type to []Field

// Fields lists the tagged fields of a struct and of its embedded structs, in order. The result is
// immutable.
func Fields(t reflect.Type) []Field {
	if cached, ok := fieldCache.Load(t); ok {
		return cached.([]Field)
	}
	var fields []Field
	for _, f := range reflect.VisibleFields(t) {
		for _, place := range []Place{InBody, InQuery, InHeader} {
			name, _, _ := strings.Cut(f.Tag.Get(string(place)), ",")
			if name != "" && name != "-" {
				fields = append(fields, newField(f, place, name))
			}
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

func newField(s reflect.StructField, place Place, name string) Field {
	f := Field{
		Name: name, Place: place, Type: s.Type, Index: s.Index,
		Doc: s.Tag.Get("doc"), Enum: s.Tag.Get("enum"), Default: s.Tag.Get("default"),
	}
	if bounds := s.Tag.Get("range"); bounds != "" {
		_, err := fmt.Sscanf(bounds, "%d,%d", &f.Min, &f.Max)
		if err != nil {
			panic("BUG: ops: invalid range of " + name)
		}
	}
	flags := map[string]*bool{
		"required": &f.Required, "expected": &f.Expected, "nullable": &f.Nullable, "nonnull": &f.NonNull,
		"lenient": &f.Lenient, "audited": &f.Audited, "secret": &f.Secret, "explicit": &f.Explicit,
	}
	for word := range strings.FieldsSeq(s.Tag.Get("is")) {
		if flags[word] == nil {
			panic("BUG: ops: " + name + " cannot be " + word)
		}
		*flags[word] = true
	}
	return f
}

// Raw is a field that clients send as a T, and that the handler converts itself. It serves fields
// whose errors have a text of their own, or must follow another check.
type Raw[T any] struct {
	Value   any // a decoded JSON value, or the string of a query
	Present bool
}

// Set returns a field that a client sends even if v is zero.
func Set[T any](v T) Raw[T] { return Raw[T]{v, true} }

// SetAs is Set for another form of a T, such as a user's text that the broker must validate.
func SetAs[T any](v any) Raw[T] { return Raw[T]{v, true} }

// Declared returns T.
func (Raw[T]) Declared() reflect.Type { return reflect.TypeFor[T]() }

// Text returns "" unless the value is a string.
func (r Raw[T]) Text() string {
	text, _ := r.Value.(string)
	return text
}

// String prints any value, so that a number and its string are parsed alike.
func (r Raw[T]) String() string { return fmt.Sprint(r.Value) }

func (r Raw[T]) get() any { return r.Value }

func (r *Raw[T]) set(v any) { *r = Raw[T]{v, true} }

type rawField interface{ set(any) }
