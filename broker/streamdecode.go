package broker

import (
	"bytes"
	"encoding/binary"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// decodeEntry converts an entry of the stream q to a message without adding its offset.
func (q *Queue) decodeEntry(converter *amqp10.Converter, kind stream.Kind, entry []byte) (*message.Message, error) {
	if kind == stream.Routed {
		return store.FromStream(entry, nil)
	}
	return converter.FromEntry(entry, q.name, -1), nil
}

// decode converts the entry at f.offset to a message.
func (f *streamFeed) decode(kind stream.Kind, entry []byte) (*message.Message, error) {
	switch {
	case f.ownOffsets:
		return f.source.decodeEntry(&f.converter, kind, entry)
	case kind == stream.Routed:
		f.template.native = false
		return store.FromStream(entry, f.addOffset)
	}
	var view amqp10.Message
	t, valid := &f.template, view.Parse(entry) == nil
	if valid && t.metadata.Repeats(&view) && t.native {
		binary.BigEndian.PutUint64(t.props[t.at:], f.offset)
		out := message.New(t.attributes, t.exchange, t.key, t.props, view.BodySize())
		view.AppendBody(out.Body()[:0])
		return out, nil
	}
	m := f.converter.FromEntry(entry, f.source.name, -1)
	defer m.Release()
	t.attributes, _ = f.addOffset(m.Attributes, m.Props())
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
var offsetField = []byte("\x0f" + offsetHeader + "l")

// addOffset returns properties in the AMQP 0-9-1 encoding, with the header x-stream-offset.
func (f *streamFeed) addOffset(a message.Attributes, props []byte) (message.Attributes, []byte) {
	t, codecs := &f.template, &f.source.b.codecs
	if t.at > 0 && t.encoding == a.Encoding && t.persistent == a.Persistent && bytes.Equal(t.source, props) {
		binary.BigEndian.PutUint64(t.props[t.at:], f.offset)
	} else {
		t.encoding, t.persistent, t.source, t.at = a.Encoding, a.Persistent, append(t.source[:0], props...), 0
		p := &t.decoded
		*p = codecs[a.Encoding].Properties(t.source)
		f.headers = codecs[a.Encoding].Headers(f.headers[:0], t.source)
		f.headers.Set(offsetHeader, table.IntValue(int64(f.offset)))
		p.Headers, p.Has = f.headers, p.Has|table.HasHeaders
		if a.Persistent && p.Has&table.HasDeliveryMode == 0 {
			p.DeliveryMode, p.Has = 2, p.Has|table.HasDeliveryMode
		}
		if t.props = codecs[message.AMQP].Append(t.props[:0], p); bytes.Count(t.props, offsetField) == 1 {
			t.at = bytes.Index(t.props, offsetField) + len(offsetField)
		}
	}
	a.Encoding, a.HasHeaders = message.AMQP, true
	return a, t.props
}
