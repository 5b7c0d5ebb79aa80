package mgmt

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
)

// filter is that of the query, nil if it has none: parameters with the names of filterOf's keys. header and
// property are NAME=VALUE or NAME, and may be given more than once.
func (r *request) filter() (*broker.Filter, error) {
	b := make(body)
	for _, name := range [...]string{"exchange", "routing_key", "record_key", "body", "older_than", "newer_than", "use_regex"} {
		if r.has(name) {
			b[name] = r.query(name)
		}
	}
	for param, key := range map[string]string{"header": "headers", "property": "properties"} {
		m := make(map[string]any)
		for _, p := range r.QueryArgs().PeekMulti(param) {
			name, value, given := strings.Cut(string(p), "=")
			if _, repeated := m[name]; repeated {
				return nil, badRequestf("the %s %s is given twice: use one regular expression", param, name)
			}
			m[name] = nil
			if given {
				m[name] = value
			}
		}
		if len(m) > 0 {
			b[key] = m
		}
	}
	return filterOf(b)
}

// filterOf reads a filter, nil for an empty one:
//
//	exchange, routing_key     texts; with use_regex routing_key is an expression, as all up to the next
//	body                      a part of it
//	headers, properties       objects of name and value; null: it must be there
//	older_than, newer_than    seconds
func filterOf(b body) (*broker.Filter, error) {
	f := new(broker.Filter)
	regex, err := b.Bool("use_regex", false)
	if err != nil {
		return nil, err
	}
	set := false
	text := func(key string, to **broker.Text) error {
		if _, ok := b[key]; !ok {
			return nil
		}
		set = true
		s, err := b.Text(key)
		if err != nil {
			return err
		}
		t, e := broker.NewText(s, regex)
		if e != nil {
			return refusal(e)
		}
		*to = t
		return nil
	}
	if err := text("routing_key", &f.Key); err != nil {
		return nil, err
	}
	if err := text("record_key", &f.RecordKey); err != nil {
		return nil, err
	}
	if err := text("body", &f.Body); err != nil {
		return nil, err
	}
	if _, ok := b["exchange"]; ok {
		s, err := b.Text("exchange")
		if err != nil {
			return nil, err
		}
		set = true
		f.Exchange = &s
	}
	for key, to := range map[string]*[]broker.NamedText{"headers": &f.Headers, "properties": &f.Properties} {
		m, ok := b[key].(map[string]any)
		if b[key] != nil && !ok {
			return nil, badRequest([]any{"not_json_object", key})
		}
		for _, name := range sortedKeys(m) {
			if key == "properties" && !slices.Contains(propertyNames, name) {
				return nil, badRequestf("%s is not a message property: %s", name, strings.Join(propertyNames, ", "))
			}
			n := broker.NamedText{Name: name}
			switch v := m[name].(type) {
			case nil:
			case string, json.Number, bool:
				t, e := broker.NewText(fmt.Sprint(v), regex)
				if e != nil {
					return nil, refusal(e)
				}
				n.Text = t
			default:
				return nil, badRequestf("the value of %s must be a string or a number", name)
			}
			*to = append(*to, n)
			set = true
		}
	}
	now := time.Now().UnixMilli()
	for key, to := range map[string]*int64{"older_than": &f.Before, "newer_than": &f.After} {
		if _, ok := b[key]; !ok {
			continue
		}
		n, err := b.Int(key, 0)
		if err != nil {
			return nil, err
		}
		if n < 0 || n > 1<<40 {
			return nil, badRequestf("%s must be a number of seconds", key)
		}
		*to = now - int64(n)*1000
		set = true
	}
	if !set {
		return nil, nil
	}
	return f, nil
}

// propertyNames are those of messages as JSON has them, headers aside.
var propertyNames = func() (names []string) {
	for _, f := range new(table.Properties).Texts() {
		names = append(names, f.Name)
	}
	return append(names, "delivery_mode", "priority", "timestamp")
}()

// filterKeys are those of filterOf.
var filterKeys = []string{"exchange", "routing_key", "body", "headers", "properties", "older_than", "newer_than", "use_regex"}

// known refuses keys that mean nothing: a misspelt filter must not pick all messages.
func known(b body, keys ...string) error {
	for _, k := range sortedKeys(b) {
		if !slices.Contains(keys, k) {
			return badRequestf("%s is not known: %s", k, strings.Join(keys, ", "))
		}
	}
	return nil
}
