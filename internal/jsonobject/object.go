// Package jsonobject reads API request bodies and definitions with RabbitMQ's conversions and errors.
package jsonobject

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

// Object is a decoded JSON object whose numbers are json.Number.
type Object map[string]any

// Error reports invalid input. Reason is the JSON value that RabbitMQ's API responds with.
type Error struct{ Reason any }

func (e *Error) Error() string { return strings.TrimSpace(fmt.Sprint(e.Reason)) }

// Invalid returns an *Error.
func Invalid(reason any) error { return &Error{reason} }

// Invalidf returns an *Error with a formatted reason.
func Invalidf(format string, args ...any) error { return Invalid(fmt.Sprintf(format, args...)) }

// Encode marshals a value that JSON can represent, without HTML escapes.
func Encode(v any) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic("BUG: jsonobject: " + err.Error())
	}
	return bytes.TrimSpace(b.Bytes())
}

// Require reports the mandatory keys that are missing, in the order of the endpoint.
func (b Object) Require(keys ...string) error {
	var lacks []string
	for _, k := range keys {
		if v, ok := b[k]; !ok || v == nil {
			lacks = append(lacks, "{key_missing,"+k+"}")
		}
	}
	if lacks == nil {
		return nil
	}
	text := "[" + strings.Join(lacks, ",") + "]"
	if len(text) > termColumns {
		text = "[" + strings.Join(lacks, ",\n ") + "]"
	}
	return Invalid(text)
}

// termColumns is the longest Erlang term that is printed on one line.
const termColumns = 78

// Text is a string, "" when it is absent.
func (b Object) Text(key string) (string, error) {
	switch v := b[key].(type) {
	case nil:
		return "", nil
	case string:
		return v, nil
	}
	return "", Invalid([]any{"not_string", key})
}

// NonNullText is a string that may be absent, but not null.
func (b Object) NonNullText(key string) (string, error) {
	if v, ok := b[key]; ok && v == nil {
		return "", Invalid([]any{"not_string", key})
	}
	return b.Text(key)
}

// Bool is true or false, also as a string. It may be absent, but not null.
func (b Object) Bool(key string, absent bool) (bool, error) {
	v, there := b[key]
	if !there {
		return absent, nil
	}
	switch v := v.(type) {
	case bool:
		return v, nil
	case string:
		switch v {
		case "true":
			return true, nil
		case "false":
			return false, nil
		}
	}
	return false, Invalid([]any{"not_boolean", v})
}

// Int is a whole number, also as a string.
func (b Object) Int(key string, absent int) (int, error) {
	switch v := b[key].(type) {
	case nil:
		return absent, nil
	case json.Number:
		if n, err := strconv.Atoi(v.String()); err == nil {
			return n, nil
		}
	case string:
		if n, err := strconv.Atoi(v); err == nil {
			return n, nil
		}
	}
	return 0, Invalid([]any{"not_integer", b[key]})
}

// Table is a field table.
func (b Object) Table(key string) (table.Table, error) {
	switch v := b[key].(type) {
	case nil:
		return nil, nil
	case []any:
		if len(v) == 0 {
			return nil, nil
		}
	case map[string]any:
		if hasNull(v) {
			return nil, Invalid("null_not_allowed")
		}
		t, err := table.FromMap(v)
		if err != nil {
			return nil, Invalid(err.Error())
		}
		if len(t) == 0 {
			return nil, nil
		}
		return t, nil
	}
	return nil, Invalid([]any{"not_json_object", key})
}

func hasNull(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case map[string]any:
		for _, e := range v {
			if hasNull(e) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(v, hasNull)
	}
	return false
}

// nameKeys are the members of request bodies and definitions that identify an object.
var nameKeys = []string{"name", "vhost", "user", "exchange", "source", "destination", "routing_key"}

// CheckNames refuses names that were not UTF-8 in the JSON text. Decoding has replaced the invalid
// bytes with U+FFFD, which would merge distinct names. Arguments and payloads are not checked.
func CheckNames(text []byte, decoded map[string]any) error {
	if utf8.Valid(text) {
		return nil
	}
	objects := []any{decoded}
	for _, v := range decoded {
		list, _ := v.([]any)
		objects = append(objects, list...)
	}
	for _, v := range objects {
		object, _ := v.(map[string]any)
		for _, key := range nameKeys {
			if name, _ := object[key].(string); strings.ContainsRune(name, utf8.RuneError) {
				return fmt.Errorf("%s %q is not valid UTF-8", key, name)
			}
		}
	}
	return nil
}

// Term is a JSON value as RabbitMQ's error texts print it.
func Term(v any) string {
	if s, ok := v.(string); ok {
		return `<<"` + s + `">>`
	}
	return string(Encode(v))
}
