package observe

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// TraceExchange is the exchange of the firehose in every vhost.
const TraceExchange = "amq.rabbitmq.trace"

// Channel identifies the channel of a traced publish or delivery.
type Channel struct {
	Node, VHost, Connection, User string
	Number                        uint16
}

// Copy is a firehose copy before routing. It implements route.Message. It builds its headers on
// demand, because routing usually needs only the key and finds no queue.
type Copy struct {
	Key string // the routing key

	// The caller sets these before routing.
	From   Channel
	Decode func(*message.Message) (table.Properties, error)

	original      *message.Message // borrowed
	before, after table.Table      // surround the headers of From, in RabbitMQ's order

	// Set by build.
	headers table.Table
	loops   bool // the original is a dead letter of a copy
	err     error
}

// CopyPublish describes a publish that was routed to the given queues.
func CopyPublish(m *message.Message, queues []string) *Copy {
	names := make([]table.Value, len(queues))
	for i, q := range queues {
		names[i] = table.StringValue(q)
	}
	c := newCopy(m, "publish."+string(m.Exchange()))
	c.after = table.Table{{Name: "routed_queues", Value: table.ArrayValue(names...)}}
	return c
}

// CopyDelivery describes a delivery or a get.
func CopyDelivery(m *message.Message, queue string, redelivered bool) *Copy {
	flag := int32(0)
	if redelivered {
		flag = 1
	}
	c := newCopy(m, "deliver."+queue)
	c.before = table.Table{{Name: "redelivered", Value: table.Int32Value(flag)}}
	return c
}

func newCopy(m *message.Message, key string) *Copy {
	return &Copy{Key: key[:min(len(key), message.MaxName)], original: m}
}

// Headers returns the copy's headers, or nil if the original's properties are malformed.
func (c *Copy) Headers() table.Table {
	c.build()
	return c.headers
}

// Properties is empty, because a copy has only headers.
func (c *Copy) Properties() table.Properties { return table.Properties{} }

// Message returns the message to enqueue. It returns nil without an error if the original must not
// be copied.
func (c *Copy) Message(codecs *[256]message.Codec) (*message.Message, error) {
	c.build()
	if c.err != nil || c.loops {
		return nil, c.err
	}
	m := c.original
	props := codecs[m.Encoding].Append(nil, &table.Properties{Has: table.HasHeaders, Headers: c.headers})
	a := message.Attributes{Encoding: m.Encoding, HasHeaders: true, Expiration: -1}
	out := message.New(a, []byte(TraceExchange), []byte(c.Key), props, len(m.Body()))
	copy(out.Body(), m.Body())
	return out, nil
}

func (c *Copy) build() {
	if c.headers != nil || c.err != nil {
		return
	}
	m, text := c.original, table.StringValue
	p, err := c.Decode(m)
	if err != nil {
		c.err = err
		return
	}
	first, _ := p.Headers.Get("x-first-death-exchange")
	c.loops = first.Str == TraceExchange
	keys := []table.Value{text(string(m.Key()))}
	for _, key := range append(headers.CCKeys(p.Headers), headers.BCCKeys(m)...) {
		keys = append(keys, text(string(key)))
	}
	original := table.Table{
		{Name: "exchange_name", Value: text(string(m.Exchange()))},
		{Name: "routing_keys", Value: table.ArrayValue(keys...)},
		{Name: "properties", Value: table.TableValue(headers.TraceProperties(&p))},
		{Name: "node", Value: text(c.From.Node)},
	}
	channel := table.Table{
		{Name: "vhost", Value: text(c.From.VHost)},
		{Name: "connection", Value: text(c.From.Connection)},
		{Name: "channel", Value: table.Int32Value(int32(c.From.Number))},
		{Name: "user", Value: text(c.From.User)},
	}
	c.headers = slices.Concat(original, c.before, channel, c.after)
}
