package mgmt

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
)

// filter is that of the query, nil if it has none: parameters with the names of filterOf's keys. header and
// property are NAME=VALUE or NAME, and may be given more than once.
func (r *request) filter() (*broker.Filter, error) {
	b := make(body)
	for _, name := range [...]string{"exchange", "routing_key", "record_key", "body", "source_queue", "reason", "older_than", "newer_than", "use_regex"} {
		if r.has(name) {
			b[name] = r.query(name)
		}
	}
	for param, key := range map[string]string{"header": "headers", "property": "properties"} {
		m := make(map[string]any)
		for _, p := range r.QueryArgs().PeekMulti(param) {
			name, value, given := strings.Cut(string(p), "=")
			var condition any
			if given {
				condition = value
			}
			earlier, _ := m[name].([]any)
			m[name] = append(earlier, condition)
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
//	source_queue, reason      where and why it was last dead-lettered
//	headers, properties       objects of name and value; null: it must be there; a list: all must match
//	older_than, newer_than    seconds, with a precision of milliseconds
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
	err = cmp.Or(text("routing_key", &f.Key), text("record_key", &f.RecordKey), text("body", &f.Body),
		text("source_queue", &f.SourceQueue), text("reason", &f.Reason))
	if err != nil {
		return nil, err
	}
	if _, ok := b["exchange"]; ok {
		s, err := b.Text("exchange")
		if err != nil {
			return nil, err
		}
		if s == "amq.default" {
			s = ""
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
			conditions, err := conditionsOf(name, m[name], regex)
			if err != nil {
				return nil, err
			}
			*to = append(*to, conditions...)
			set = true
		}
	}
	now := time.Now().UnixMilli()
	for key, to := range map[string]*int64{"older_than": &f.Before, "newer_than": &f.After} {
		if _, ok := b[key]; !ok {
			continue
		}
		seconds, err := strconv.ParseFloat(fmt.Sprint(cmp.Or(b[key], "0")), 64)
		if err != nil || math.IsNaN(seconds) || seconds < 0 || seconds > 1<<40 {
			return nil, badRequestf("%s must be a number of seconds", key)
		}
		*to = now - int64(math.Round(seconds*1000))
		set = true
	}
	if !set {
		return nil, nil
	}
	return f, nil
}

// conditionsOf reads the value, or the list of values, that a header or property must match.
func conditionsOf(name string, value any, regex bool) ([]broker.NamedText, error) {
	values, _ := value.([]any)
	if len(values) == 0 { // an empty list is refused below, because it would match every message
		values = []any{value}
	}
	conditions := make([]broker.NamedText, len(values))
	for i, v := range values {
		conditions[i].Name = name
		switch v.(type) {
		case nil:
		case string, json.Number, bool:
			text, e := broker.NewText(fmt.Sprint(v), regex)
			if e != nil {
				return nil, refusal(e)
			}
			conditions[i].Text = text
		default:
			return nil, badRequestf("the value of %s must be a string or a number", name)
		}
	}
	return conditions, nil
}

// propertyNames are those of messages as JSON has them, headers aside.
var propertyNames = func() (names []string) {
	for _, f := range new(table.Properties).Texts() {
		names = append(names, f.Name)
	}
	return append(names, "delivery_mode", "priority", "timestamp")
}()

// filterKeys are those of filterOf.
var filterKeys = []string{"exchange", "routing_key", "body", "headers", "properties", "source_queue", "reason", "older_than", "newer_than", "use_regex"}

// known refuses keys that mean nothing: a misspelt filter must not pick all messages.
func known(b body, keys ...string) error {
	for _, k := range sortedKeys(b) {
		if !slices.Contains(keys, k) {
			return badRequestf("%s is not known: %s", k, strings.Join(keys, ", "))
		}
	}
	return nil
}
