package link

import (
	"strconv"
	"unsafe"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/server/internal/link/client"
)

// editor changes the AMQP 0-9-1 properties of one message at a time, without allocating.
type editor struct {
	table.Properties // its strings alias the message
	encoded          []byte
}

// load reports false if the properties are malformed. The destination decides about such a message.
func (e *editor) load(m *client.Message) bool {
	scan, err := amqp.ScanProps(m.Props)
	if err != nil {
		return false
	}
	headers, _ := table.AppendBorrowed(e.Headers[:0], scan.Headers)
	e.Properties = amqp.PropertyCodec{}.Properties(m.Props)
	e.Has, e.Headers = scan.Has, headers
	return true
}

// store writes the properties back to m.
func (e *editor) store(m *client.Message) {
	if len(e.Headers) > 0 {
		e.Has |= table.HasHeaders
	}
	e.encoded = amqp.PropertyCodec{}.Append(e.encoded[:0], &e.Properties)
	m.Props = append(m.Props[:0], e.encoded...)
}

// prepend adds a table to the start of an array header. entry is a list of that one table, and is
// not changed. As in RabbitMQ, a header of another type moves to x-invalid-headers.
func (e *editor) prepend(name string, entry []table.Value) {
	earlier, ok := e.Headers.Get(name)
	if ok && earlier.Kind != table.Array {
		invalid, _ := e.Headers.Get("x-invalid-headers")
		invalid.Table.Set(name, table.ArrayValue(earlier))
		e.Headers.Set("x-invalid-headers", table.TableValue(invalid.Table))
	}
	if len(earlier.List) > 0 {
		entry = append(entry[:1:1], earlier.List...)
	}
	e.Headers.Set(name, table.Value{Kind: table.Array, List: entry})
}

// confineToQueue prepares a message for the default exchange, which would copy it to the queues that
// CC and BCC name. ccName is the header that keeps CC.
func (e *editor) confineToQueue(ccName string) {
	if keys, ok := e.Headers.Get("CC"); ok {
		e.Headers.Delete("CC")
		e.Headers.Set(ccName, keys)
	}
	e.Headers.Delete("BCC")
}

// markDue keeps the link's own broker from delaying a message that was already due at the source.
func (e *editor) markDue() {
	if delay := e.delay(); delay > 0 {
		e.Headers.Set("x-delay", table.IntValue(-delay))
	}
}

// delay returns a positive x-delay header in milliseconds, or 0.
func (e *editor) delay() int64 {
	v, ok := e.Headers.Get("x-delay")
	if !ok {
		return 0
	}
	ms, _ := v.AsFloat()
	if n, isInt := v.AsInt(); isInt {
		ms = float64(n)
	} else if v.Kind == table.String {
		ms, _ = strconv.ParseFloat(v.Str, 64)
	}
	if ms > 0 {
		return int64(min(ms, 1<<62))
	}
	return 0
}

func setRouting(m *client.Message, exchange, key string) {
	m.Exchange = append(m.Exchange[:0], exchange...)
	m.Key = append(m.Key[:0], key...)
}

// borrow returns b as a string that is valid until b changes.
func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func text(name, value string) table.Field {
	return table.Field{Name: name, Value: table.StringValue(value)}
}

func valueOr(s *string, fallback string) string {
	if s == nil {
		return fallback
	}
	return *s
}
