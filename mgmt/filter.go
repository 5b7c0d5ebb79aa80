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
	"github.com/firemq/firemq/internal/ops"
)

// queryFilter is filterOf for the parameters of a search.
func queryFilter(in *ops.BrowseQuery) (*broker.Filter, error) {
	regex, err := body{"use_regex": in.UseRegex.Value}.Bool("use_regex", false)
	if err != nil {
		return nil, err
	}
	return filterOf(&ops.MessageFilter{
		Exchange: in.Exchange, RoutingKey: in.RoutingKey, RecordKey: in.RecordKey, Body: in.Body,
		Headers: namedValues(in.Headers), Properties: namedValues(in.Properties),
		SourceQueue: in.SourceQueue, Reason: in.Reason,
		OlderThan: in.OlderThan, NewerThan: in.NewerThan, UseRegex: regex,
	})
}

// namedValues converts parameters of the form NAME=VALUE or NAME. A name can occur more than once.
func namedValues(parameters []string) map[string]any {
	values := make(map[string]any)
	for _, p := range parameters {
		name, value, given := strings.Cut(p, "=")
		var condition any
		if given {
			condition = value
		}
		earlier, _ := values[name].([]any)
		values[name] = append(earlier, condition)
	}
	return values
}

// filterOf returns nil for a filter without conditions.
func filterOf(in *ops.MessageFilter) (*broker.Filter, error) {
	f := new(broker.Filter)
	b := filterBuilder{regex: in.UseRegex, now: time.Now().UnixMilli()}
	err := cmp.Or(
		b.text(&f.Key, in.RoutingKey), b.text(&f.RecordKey, in.RecordKey), b.text(&f.Body, in.Body),
		b.text(&f.SourceQueue, in.SourceQueue), b.text(&f.Reason, in.Reason),
		b.named(&f.Headers, in.Headers), checkPropertyNames(in.Properties), b.named(&f.Properties, in.Properties),
		b.age(&f.Before, "older_than", in.OlderThan), b.age(&f.After, "newer_than", in.NewerThan))
	if in.Exchange != nil {
		f.Exchange = new(exchangeSegment(*in.Exchange))
		b.conditions++
	}
	if err != nil || b.conditions == 0 {
		return nil, err
	}
	return f, nil
}

// filterBuilder converts the conditions that a filter has, and counts them.
type filterBuilder struct {
	regex      bool
	now        int64 // Unix ms
	conditions int
}

func (b *filterBuilder) text(to **broker.Text, value *string) error {
	if value == nil {
		return nil
	}
	text, e := broker.NewText(*value, b.regex)
	if e != nil {
		return refusal(e)
	}
	*to = text
	b.conditions++
	return nil
}

func (b *filterBuilder) named(to *[]broker.NamedText, values map[string]any) error {
	for _, name := range sortedKeys(values) {
		conditions, err := conditionsOf(name, values[name], b.regex)
		if err != nil {
			return err
		}
		*to = append(*to, conditions...)
		b.conditions++
	}
	return nil
}

// age has a precision of milliseconds.
func (b *filterBuilder) age(to *int64, key string, value ops.Raw[float64]) error {
	if !value.Present {
		return nil
	}
	seconds, err := strconv.ParseFloat(fmt.Sprint(cmp.Or(value.Value, "0")), 64)
	if err != nil || math.IsNaN(seconds) || seconds < 0 || seconds > 1<<40 {
		return badRequestf("%s must be a number of seconds", key)
	}
	*to = b.now - int64(math.Round(seconds*1000))
	b.conditions++
	return nil
}

func checkPropertyNames(properties map[string]any) error {
	for _, name := range sortedKeys(properties) {
		if !slices.Contains(propertyNames, name) {
			return badRequestf("%s is not a message property: %s", name, strings.Join(propertyNames, ", "))
		}
	}
	return nil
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
