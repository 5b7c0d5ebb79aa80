package transcode

import (
	"bytes"
	"encoding/binary"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// Decoder converts the entries of a Walker to messages. The zero value is ready.
type Decoder struct{ converter amqp10.Converter }

// Message returns an entry without its offset. The caller releases the result.
func (d *Decoder) Message(s *Source, kind stream.Kind, entry []byte) (*message.Message, error) {
	if kind == stream.Routed {
		return store.FromStream(entry, nil)
	}
	return d.converter.FromEntry(entry, s.Name, -1), nil
}

// OffsetDecoder is a Decoder of one stream that can also add the header x-stream-offset.
type OffsetDecoder struct {
	Decoder
	Source *Source

	offset   uint64 // of the message being decoded
	headers  table.Table
	template offsetTemplate
}

// MessageAt is Message with the offset as a header, in the encoding of AMQP 0-9-1.
func (d *OffsetDecoder) MessageAt(offset uint64, kind stream.Kind, entry []byte) (*message.Message, error) {
	d.offset = offset
	if kind == stream.Routed {
		d.template.native = false
		return store.FromStream(entry, d.addOffset)
	}
	var view amqp10.Message
	t, valid := &d.template, view.Parse(entry) == nil
	if valid && t.metadata.Repeats(&view) && t.native {
		binary.BigEndian.PutUint64(t.props[t.at:], d.offset)
		out := message.New(t.attributes, t.exchange, t.key, t.props, view.BodySize())
		view.AppendBody(out.Body()[:0])
		return out, nil
	}
	m := d.converter.FromEntry(entry, d.Source.Name, -1)
	defer m.Release()
	t.attributes, _ = d.addOffset(m.Attributes, m.Props())
	t.exchange, t.key, t.native = append(t.exchange[:0], m.Exchange()...), append(t.key[:0], m.Key()...), valid && t.at > 0
	out := message.New(t.attributes, t.exchange, t.key, t.props, len(m.Body()))
	copy(out.Body(), m.Body())
	return out, nil
}

// offsetTemplate caches the last result of addOffset. Neighbours often have equal properties, and
// then only the eight bytes of the offset change.
type offsetTemplate struct {
	encoding   message.Encoding
	persistent bool
	source     []byte
	decoded    table.Properties
	props      []byte
	at         int // of the offset in props; 0: unknown

	native        bool // props and the next fields are those of a native entry with this metadata
	metadata      amqp10.Metadata
	attributes    message.Attributes
	exchange, key []byte
}

// offsetField precedes the value of the offset header in an AMQP 0-9-1 field table.
var offsetField = []byte("\x0f" + OffsetHeader + "l")

// addOffset returns properties in the AMQP 0-9-1 encoding, with the header x-stream-offset.
func (d *OffsetDecoder) addOffset(a message.Attributes, props []byte) (message.Attributes, []byte) {
	t, codecs := &d.template, d.Source.Codecs
	if t.at > 0 && t.encoding == a.Encoding && t.persistent == a.Persistent && bytes.Equal(t.source, props) {
		binary.BigEndian.PutUint64(t.props[t.at:], d.offset)
	} else {
		t.encoding, t.persistent, t.source, t.at = a.Encoding, a.Persistent, append(t.source[:0], props...), 0
		p := &t.decoded
		*p = codecs[a.Encoding].Properties(t.source)
		d.headers = codecs[a.Encoding].Headers(d.headers[:0], t.source)
		d.headers.Set(OffsetHeader, table.IntValue(int64(d.offset)))
		p.Headers, p.Has = d.headers, p.Has|table.HasHeaders
		if a.Persistent && p.Has&table.HasDeliveryMode == 0 {
			p.DeliveryMode, p.Has = 2, p.Has|table.HasDeliveryMode
		}
		t.props = codecs[message.AMQP].Append(t.props[:0], p)
		if bytes.Count(t.props, offsetField) == 1 {
			t.at = bytes.Index(t.props, offsetField) + len(offsetField)
		}
	}
	a.Encoding, a.HasHeaders = message.AMQP, true
	return a, t.props
}
