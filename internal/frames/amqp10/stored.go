package amqp10

import (
	"encoding/binary"
	"errors"
	"slices"
	"unsafe"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// A message.Message with the encoding AMQP10 has the body that other protocols see, and all other
// bytes of its sections in its properties:
//
//	0     flags; the low two bits are the bodyForm
//	1     priority
//	2..5  TTL in ms, big-endian
//
// Annotation entries, the properties section, the application-properties section and the footer
// follow, each after its length as a uvarint. The rest is the heads of a bodyJoined.
const storedHead = 6

const (
	maskForm       = 3
	flagDurable    = 1 << 2
	flagPriority   = 1 << 3
	flagTTL        = 1 << 4
	flagHasDurable = 1 << 5
)

var errStored = errors.New("amqp10: malformed stored properties")

func (m *Message) appendStored(dst []byte) []byte {
	flags := byte(m.form)
	if m.form == bodySplit {
		flags = byte(bodyJoined)
	}
	if m.Durable {
		flags |= flagDurable
	}
	if m.HasDurable {
		flags |= flagHasDurable
	}
	if m.HasPriority {
		flags |= flagPriority
	}
	if m.HasTTL {
		flags |= flagTTL
	}
	dst = be.AppendUint32(append(dst, flags, m.Priority), m.TTL)
	dst = appendPart(appendPart(dst, m.Annotations), m.Properties)
	dst = appendPart(appendPart(dst, m.Application), m.Footer)
	if m.form == bodySplit {
		for head := range m.dataSections {
			dst = append(dst, head...)
		}
	}
	return append(dst, m.heads...)
}

func appendPart(dst, part []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(part))), part...)
}

// Load makes m the view of a message with the encoding AMQP10.
func (m *Message) Load(stored *message.Message) {
	m.loadProperties(stored.Props())
	m.body = stored.Body()
}

// loadProperties leaves m empty and returns false if props is malformed.
func (m *Message) loadProperties(props []byte) bool {
	*m = Message{}
	if len(props) < storedHead || bodyForm(props[0]&maskForm) == bodySplit {
		return false
	}
	var parts [4][]byte
	rest := props[storedHead:]
	for i := range parts {
		n, w := binary.Uvarint(rest)
		if w <= 0 || n > uint64(len(rest)-w) {
			return false
		}
		parts[i], rest = rest[w:w+int(n)], rest[w+int(n):]
	}
	flags := props[0]
	m.Header = Header{
		Durable: flags&flagDurable != 0, HasPriority: flags&flagPriority != 0, HasTTL: flags&flagTTL != 0,
		HasDurable: flags&flagHasDurable != 0, Priority: props[1], TTL: be.Uint32(props[2:]),
	}
	m.form, m.heads, m.Annotations, m.Footer = bodyForm(flags&maskForm), rest, parts[0], parts[3]
	m.Properties, _ = Cut(parts[1])
	m.Application, _ = Cut(parts[2])
	return true
}

// Attributes returns the attributes of the stored message.
func (m *Message) Attributes() message.Attributes {
	a := message.Attributes{
		Encoding: message.AMQP10, Persistent: m.Durable, Priority: m.Priority, Expiration: -1,
		HasHeaders: len(m.Annotations)+len(m.Application) > 0,
	}
	a.NotePriority(m.HasPriority)
	if m.HasTTL {
		a.Expiration = int64(m.TTL)
	}
	return a
}

// Codec is the message.Codec of the encoding AMQP10.
type Codec struct{}

// Decode implements message.Codec.
func (Codec) Decode(props []byte) (table.Properties, error) {
	var m Message
	if !m.loadProperties(props) {
		return table.Properties{}, errStored
	}
	return m.Decode(nil), nil
}

// Headers implements message.Codec.
func (Codec) Headers(dst table.Table, props []byte) table.Table {
	var m Message
	m.loadProperties(props)
	return m.AppendHeaders(dst)
}

// Properties implements message.Codec.
func (Codec) Properties(props []byte) (p table.Properties) {
	var m Message
	if m.loadProperties(props) {
		m.decodeProperties(&p)
	}
	return p
}

// GroupID returns the group-id of a stored message. Unlike Properties, it also returns one that is too
// long for AMQP 0-9-1. The result aliases props.
func GroupID(props []byte) string {
	var m Message
	if !m.loadProperties(props) || len(m.Properties) == 0 {
		return ""
	}
	fields := m.Properties.Fields()
	fields.Skip(PropGroupID)
	id, _ := fields.Next().Text()
	return id
}

// Append implements message.Codec for a new message with a data body. Use Update to change an
// existing message.
func (Codec) Append(dst []byte, p *table.Properties) []byte {
	var m Message
	m.convert(nil, p, true)
	return m.appendStored(dst)
}

// Update returns stored properties with the broker's changes in p applied; see Message.Update.
func Update(props []byte, p *table.Properties, now int64) []byte {
	var m Message
	m.loadProperties(props)
	m.Update(p, now)
	return m.appendStored(nil)
}

// Annotate returns stored properties in which the given annotations are set.
func Annotate(props []byte, annotations Entries) []byte {
	var m Message
	m.loadProperties(props)
	replaced := make(map[string]bool)
	for key := range annotations.All {
		replaced[alias(key.Data())] = true
	}
	merged := slices.Clone(annotations)
	for key, value := range m.Annotations.All {
		if !replaced[alias(key.Data())] {
			merged = append(append(merged, key...), value...)
		}
	}
	m.Annotations = merged
	return m.appendStored(nil)
}

// maxScratch is the size in bytes of the largest buffer that a Converter keeps.
const maxScratch = 16 << 10

// Converter has the scratch space to convert messages without allocating. The zero value is ready
// for use by one goroutine at a time.
type Converter struct {
	sections, props []byte
	headers         table.Table
}

func reusable(b []byte) []byte {
	if cap(b) > maxScratch {
		return nil
	}
	return b[:0]
}

// Store copies m into a new message. Exchange and key have at most message.MaxName bytes.
func (c *Converter) Store(m *Message, a message.Attributes, exchange, key []byte) *message.Message {
	props := m.appendStored(c.props)
	out := message.New(a, exchange, key, props, m.BodySize())
	m.AppendBody(out.Body()[:0])
	c.props = reusable(props)
	return out
}

// View makes m the view of a message in any encoding, valid until the next use of c. codec belongs
// to the message's encoding.
func (c *Converter) View(m *Message, stored *message.Message, codec message.Codec) {
	c.view(m, stored, codec, false)
}

func (c *Converter) view(m *Message, stored *message.Message, codec message.Codec, lossless bool) {
	if stored.Encoding == message.AMQP10 {
		m.Load(stored)
		return
	}
	p := codec.Properties(stored.Props())
	if stored.HasHeaders {
		p.Headers = codec.Headers(c.headers, stored.Props())
	}
	c.convert(m, &p, stored.Body(), lossless)
	m.Durable = stored.Persistent
	if n := cap(p.Headers); n > 0 && n <= maxScratch/int(unsafe.Sizeof(table.Field{})) {
		clear(p.Headers)
		c.headers = p.Headers[:0]
	}
}

// Convert makes m the view of another protocol's message, valid until the next use of c.
func (c *Converter) Convert(m *Message, p table.Properties, body []byte) {
	c.convert(m, &p, body, false)
	m.Durable = p.DeliveryMode == 2
}

func (c *Converter) convert(m *Message, p *table.Properties, body []byte, lossless bool) {
	// A consumer of another protocol may have republished a body that it received still encoded.
	if p.Type == typeEncoded && m.Parse(body) == nil && m.form == bodyEncoded &&
		len(m.body) > 0 && len(m.body)+len(m.Footer) == len(body) {
		p.Has &^= table.HasType
	} else {
		*m = Message{body: body}
	}
	c.sections = reusable(m.convert(c.sections, p, lossless))
}

// AppendEntry writes a message in any encoding as a stream entry, which is a complete AMQP 1.0
// message. Headers and properties without an AMQP 1.0 equivalent are kept in annotations.
func (c *Converter) AppendEntry(dst []byte, stored *message.Message, codec message.Codec) []byte {
	var m Message
	c.view(&m, stored, codec, true)
	dst, body := m.AppendHead(dst, &Envelope{Exchange: stored.Exchange(), Key: stored.Key()})
	return append(append(dst, body...), m.Footer...)
}

// FromEntry returns a stream entry as a message. Without routing annotations, the message has the
// default exchange and the stream's name as its key. A negative offset adds no x-stream-offset.
// Native publishers may store any bytes, so an invalid entry becomes the message's body.
func (c *Converter) FromEntry(entry []byte, stream string, offset int64) *message.Message {
	var m Message
	if m.Parse(entry) != nil {
		m = Message{body: entry}
	}
	exchange, key := []byte(nil), unsafe.Slice(unsafe.StringData(stream), len(stream))
	annotations := c.sections
	if offset >= 0 {
		annotations = appendLong(appendSymbol(annotations, annotationOffset), offset)
	}
	for name, value := range m.Annotations.All {
		switch text, _ := name.Text(); text {
		case annotationExchange:
			exchange = value.Data()
		case annotationRoutingKey:
			key = value.Data()
		case annotationOffset: // from an earlier stream
		default:
			annotations = append(append(annotations, name...), value...)
		}
	}
	m.Annotations, c.sections = annotations, reusable(annotations)
	return c.Store(&m, m.Attributes(), exchange[:min(len(exchange), message.MaxName)], key[:min(len(key), message.MaxName)])
}
