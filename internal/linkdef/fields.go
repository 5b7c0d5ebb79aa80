package linkdef

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/misspelt"
)

// fields consumes the keys of a JSON object and keeps the first error.
type fields struct {
	rest    map[string]any
	known   []string
	ignored []string // "key (reason)" for each key without effect
	err     error
}

func decodeFields(value []byte) (*fields, error) {
	f := new(fields)
	if jsonobject.Decode(value, &f.rest) != nil || f.rest == nil {
		return nil, errors.New("the definition must be a JSON object")
	}
	return f, nil
}

func (f *fields) fail(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}

func (f *fields) finish() error {
	if len(f.rest) > 0 {
		// This replaces an earlier error, which a misspelt key can have caused.
		keys := slices.Sorted(maps.Keys(f.rest))
		if meant, ok := misspelt.Meant(keys[0], f.known); ok {
			f.err = fmt.Errorf("unsupported keys %q: did you mean %s?", keys, meant)
		}
		f.fail("unsupported keys %q", keys)
	}
	return f.err
}

func (f *fields) take(key string) any {
	f.known = append(f.known, key)
	defer delete(f.rest, key)
	return f.rest[key]
}

func (f *fields) name(key string) *string {
	v := f.take(key)
	if s, ok := v.(string); ok && len(s) <= table.MaxName {
		return &s
	}
	if v != nil {
		f.fail("%s must be a string of at most %d bytes", key, table.MaxName)
	}
	return nil
}

// text returns fallback for a missing or empty value.
func (f *fields) text(key, fallback string) string {
	s := f.name(key)
	if s == nil || *s == "" {
		return fallback
	}
	return *s
}

func (f *fields) choice(key, fallback string, choices ...string) string {
	s := f.text(key, fallback)
	if !slices.Contains(choices, s) {
		f.fail("%s must be one of %q", key, choices)
	}
	return s
}

func (f *fields) flag(key string, fallback bool) bool {
	v := f.take(key)
	if v == nil {
		return fallback
	}
	b, ok := v.(bool)
	if !ok {
		f.fail("%s must be true or false", key)
	}
	return b
}

func (f *fields) number(key string, fallback, limit int64) int64 {
	v := f.take(key)
	if v == nil {
		return fallback
	}
	text, _ := v.(json.Number)
	n, ok := wholeNumber(text)
	if !ok || n < 0 || n > limit {
		f.fail("%s must be an integer between 0 and %d", key, limit)
	}
	return n
}

// wholeNumber also accepts forms such as 2.0 and 1e3, in which some tools write every number.
func wholeNumber(text json.Number) (int64, bool) {
	n, err := text.Int64()
	if err == nil {
		return n, true
	}
	const maxExact = 1 << 53
	x, err := text.Float64()
	return int64(x), err == nil && x == math.Trunc(x) && math.Abs(x) <= maxExact
}

func (f *fields) object(key string) map[string]any {
	v := f.take(key)
	if list, ok := v.([]any); v == nil || ok && len(list) == 0 { // RabbitMQ exports {} as []
		return nil
	}
	m, ok := v.(map[string]any)
	if !ok {
		f.fail("%s must be a JSON object", key)
	}
	return m
}

func (f *fields) table(key string) table.Table {
	t, err := table.FromMap(numbers(f.object(key)).(map[string]any))
	if err != nil {
		f.fail("%s: %w", key, err)
	}
	return t
}

// numbers replaces the numbers in decoded JSON by int64 or float64, in place.
func numbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		n, err := v.Int64()
		if err == nil {
			return n
		}
		x, _ := v.Float64() // infinite if out of range
		return x
	case []any:
		for i := range v {
			v[i] = numbers(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = numbers(v[key])
		}
	}
	return v
}

// uris reads a URI or a list of them.
func (f *fields) uris(key string, parse func(string) (*URI, error)) (all []*URI) {
	value := f.take(key)
	list, _ := value.([]any)
	if len(list) == 0 {
		list = []any{value}
	}
	for _, item := range list {
		text, _ := item.(string)
		u, err := parse(text)
		if err != nil {
			f.fail("%s: %w", key, err)
			return nil
		}
		if len(u.unknown) > 0 {
			f.ignored = append(f.ignored, fmt.Sprintf("%s (unknown URI parameters %q)", key, u.unknown))
		}
		all = append(all, u)
	}
	return all
}
