package rabbitconf

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/firemq/firemq/frames/table"
)

// proplist consumes the keys of an Erlang property list. Its errors name keys and never quote values.
type proplist struct {
	path string // of the list, with a final period unless it is the outermost one
	rest map[string]Term
	err  *error // the first error of this list and of the lists around and in it
}

func newProplist(path string, t Term, err *error) *proplist {
	p := &proplist{path, map[string]Term{}, err}
	if t.Kind != List {
		p.fail("", "expected a list of {key, value}")
	}
	for _, item := range t.Items {
		if item.Kind == Atom {
			item = Term{Kind: Tuple, Items: []Term{item, {Text: "true"}}}
		}
		if !item.isTagged() {
			p.fail("", "expected a list of {key, value}")
			continue
		}
		key := item.Items[0].Text
		if p.has(key) {
			p.fail(key, "duplicate key")
		}
		p.rest[key] = item.Items[1]
	}
	return p
}

func (p *proplist) fail(key, format string, args ...any) {
	if *p.err != nil {
		return
	}
	reason := fmt.Errorf(format, args...)
	switch {
	case key != "":
		*p.err = fmt.Errorf("%s%s: %w", p.path, key, reason)
	case p.path != "":
		*p.err = fmt.Errorf("%s: %w", p.path[:len(p.path)-1], reason)
	default:
		*p.err = reason
	}
}

func (p *proplist) has(key string) bool {
	_, ok := p.rest[key]
	return ok
}

func (p *proplist) require(key string) {
	if !p.has(key) {
		p.fail(key, "the key is required")
	}
}

func (p *proplist) take(key string, fallback Term) Term {
	t, ok := p.rest[key]
	if !ok {
		return fallback
	}
	delete(p.rest, key)
	return t
}

func (p *proplist) unread() []string { return slices.Sorted(maps.Keys(p.rest)) }

func (p *proplist) refuseUnread() {
	for _, key := range p.unread() {
		p.fail(key, "unsupported key")
	}
}

func (p *proplist) sublist(key string) *proplist {
	return newProplist(p.path+key+".", p.take(key, Term{Kind: List}), p.err)
}

func (p *proplist) flag(key string) bool {
	t := p.take(key, Term{Text: "false"})
	if t.Text != "true" && t.Text != "false" {
		p.fail(key, "expected true or false")
	}
	return t.Text == "true"
}

// name reads an AMQP short string.
func (p *proplist) name(key, fallback string) []byte {
	t := p.take(key, Term{Kind: Binary, Text: fallback})
	if !t.IsText() || len(t.Text) > table.MaxName {
		p.fail(key, `expected <<"text">> of at most %d bytes`, table.MaxName)
	}
	return []byte(t.Text)
}

// table reads an AMQP field table in the notation of RabbitMQ's Erlang client.
func (p *proplist) table(key string) table.Table {
	t, ok := fieldTable(p.take(key, Term{Kind: List}))
	if !ok || t.Validate() != nil {
		p.fail(key, `expected a list of {Name, Type, Value} with matching types, such as {<<"x-message-ttl">>, long, 60000}`)
		return nil
	}
	return t
}

func fieldTable(list Term) (t table.Table, ok bool) {
	for _, item := range list.Items {
		if item.Kind != Tuple || len(item.Items) != 3 || !item.Items[0].IsText() {
			return nil, false
		}
		v, ok := fieldValue(item.Items[1].Text, item.Items[2])
		if !ok {
			return nil, false
		}
		t = append(t, table.Field{Name: item.Items[0].Text, Value: v})
	}
	return t, list.Kind == List
}

var integerTypes = map[string]struct {
	kind     table.Kind
	min, max int64
}{
	"byte": {table.Int8, -1 << 7, 1<<7 - 1}, "unsignedbyte": {table.Uint8, 0, 1<<8 - 1},
	"short": {table.Int16, -1 << 15, 1<<15 - 1}, "unsignedshort": {table.Uint16, 0, 1<<16 - 1},
	"signedint": {table.Int32, -1 << 31, 1<<31 - 1}, "unsignedint": {table.Uint32, 0, 1<<32 - 1},
	"long": {table.Int64, -1 << 63, 1<<63 - 1}, "timestamp": {table.Time, 0, 1<<63 - 1},
}

func fieldValue(kind string, t Term) (v table.Value, ok bool) {
	switch kind {
	case "longstr":
		return table.StringValue(t.Text), t.IsText()
	case "binary":
		return table.BytesValue([]byte(t.Text)), t.IsText()
	case "bool":
		return table.BoolValue(t.Text == "true"), t.Text == "true" || t.Text == "false"
	case "void":
		return table.VoidValue(), true
	case "double", "float":
		x, err := strconv.ParseFloat(t.Text, 64)
		return table.FloatValue(x), err == nil
	case "table":
		nested, ok := fieldTable(t)
		return table.TableValue(nested), ok
	case "array":
		values := make([]table.Value, len(t.Items))
		for i, item := range t.Items {
			if !item.isTagged() {
				return v, false
			}
			values[i], ok = fieldValue(item.Items[0].Text, item.Items[1])
			if !ok {
				return v, false
			}
		}
		return table.ArrayValue(values...), t.Kind == List
	}
	integer, ok := integerTypes[kind]
	n, err := strconv.ParseInt(t.Text, 10, 64)
	v = table.IntValue(n)
	v.Kind = integer.kind
	return v, ok && err == nil && integer.min <= n && n <= integer.max
}

// isTagged reports whether t is {atom, Value}.
func (t Term) isTagged() bool { return t.Kind == Tuple && len(t.Items) == 2 && t.Items[0].Kind == Atom }
