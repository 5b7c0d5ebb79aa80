package amqp10

import (
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

// typeEncoded is the type property of a message whose body is still AMQP 1.0 sections.
const typeEncoded = "amqp-1.0"

// QueuePrefix starts the address of a queue.
const QueuePrefix = "/queues/"

const (
	headerCC    = "CC"
	headerDeath = "x-death"
)

// brokerHeaders are the headers that the broker changes. The bare message is immutable, so they
// are written as annotations, which hide application properties of the same name.
var brokerHeaders = [...]struct{ header, annotation string }{
	{annotationOffset, annotationOffset},
	{headerCC, AnnotationCC},
	{headerDeath, annotationDeaths},
	{"traceparent", "x-opt-traceparent"},
	{"x-delay", "x-delay"},
	{"x-first-death-exchange", "x-first-death-exchange"},
	{"x-first-death-queue", "x-first-death-queue"},
	{"x-first-death-reason", "x-first-death-reason"},
	{"x-last-death-exchange", "x-last-death-exchange"},
	{"x-last-death-queue", "x-last-death-queue"},
	{"x-last-death-reason", "x-last-death-reason"},
}

// Decode returns the properties that other protocols see. The headers are appended to scratch.
// Strings alias the message.
func (m *Message) Decode(scratch table.Table) (p table.Properties) {
	m.decodeProperties(&p)
	if p.Headers = m.AppendHeaders(scratch); len(p.Headers) > 0 {
		p.Has |= table.HasHeaders
	}
	return p
}

func (m *Message) decodeProperties(p *table.Properties) {
	if m.Durable {
		p.Has, p.DeliveryMode = table.HasDeliveryMode, 2
	} else if m.HasDurable {
		p.Has, p.DeliveryMode = table.HasDeliveryMode, 1
	}
	if m.HasPriority {
		p.Has, p.Priority = p.Has|table.HasPriority, m.Priority
	}
	if m.HasTTL {
		p.Has, p.Expiration = p.Has|table.HasExpiration, strconv.FormatUint(uint64(m.TTL), 10)
	}
	read := func(bit table.Present, convert func(Value) (string, bool), v Value) string {
		s, ok := convert(v)
		if ok {
			p.Has |= bit
		}
		return s
	}
	for key, value := range m.Annotations.All {
		switch name, _ := key.Text(); name {
		case annotationType:
			p.Type = read(table.HasType, shortText, value)
		case annotationClusterID:
			p.ClusterID = read(table.HasClusterID, shortText, value)
		}
	}
	if m.form == bodyEncoded {
		p.Has, p.Type = p.Has|table.HasType, typeEncoded
	}
	if len(m.Properties) == 0 {
		return
	}
	f := m.Properties.Fields()
	p.MessageID = read(table.HasMessageID, identifierText, f.Next())
	p.UserID = read(table.HasUserID, shortText, f.Next())
	f.Skip(2) // to, subject
	p.ReplyTo = read(table.HasReplyTo, replyQueue, f.Next())
	p.CorrelationID = read(table.HasCorrelationID, identifierText, f.Next())
	p.ContentType = read(table.HasContentType, shortText, f.Next())
	p.ContentEncoding = read(table.HasContentEncoding, shortText, f.Next())
	f.Skip(1) // absolute-expiry-time
	if ms, ok := f.Next().Int(); ok && ms >= 0 {
		p.Has, p.Timestamp = p.Has|table.HasTimestamp, uint64(ms/1000)
	}
	p.AppID = read(table.HasAppID, shortText, f.Next())
}

func identifierText(v Value) (string, bool) {
	if n, ok := v.Uint(); ok {
		return strconv.FormatUint(n, 10), true
	}
	switch v.Type() {
	case TypeUUID:
		return uuidURN(v.Data()), true
	case TypeBinary:
		return "", false
	}
	return shortText(v)
}

func replyQueue(v Value) (string, bool) {
	address, _ := v.Text()
	if escaped, ok := strings.CutPrefix(address, QueuePrefix); ok {
		if name, err := url.PathUnescape(escaped); err == nil && len(name) <= table.MaxName {
			return name, true
		}
	}
	return shortText(v)
}

// AppendHeaders adds the headers that other protocols see to dst. Strings alias the message.
func (m *Message) AppendHeaders(dst table.Table) table.Table {
	first := len(dst)
	var annotated uint // bits by index in brokerHeaders
	var exact Value
	for key, value := range m.Annotations.All {
		name, _ := shortText(key)
		switch name {
		case annotationHeaders:
			exact = value
			continue
		case annotationExchange, annotationRoutingKey, annotationType, annotationClusterID:
			continue
		}
		if !strings.HasPrefix(name, "x-") {
			continue
		}
		field := table.Field{Name: name, Value: value.Field()}
		if name == annotationDeaths {
			field.Value = deathHeader(field.Value)
		}
		for i := range brokerHeaders {
			if h := &brokerHeaders[i]; h.annotation == name {
				field.Name, annotated = h.header, annotated|1<<i
				break
			}
		}
		dst = append(dst, field)
	}
	for key, value := range m.Application.Entries().All {
		if name, ok := shortText(key); ok && !isAnnotated(name, annotated) {
			dst = append(dst, table.Field{Name: name, Value: value.Field()})
		}
	}
	if len(m.Properties) > 0 {
		dst = appendLongIdentifier(dst, "x-message-id", m.Property(PropMessageID))
		dst = appendLongIdentifier(dst, "x-correlation-id", m.Property(PropCorrelationID))
	}
	if exact != nil {
		dst = restoreHeaders(dst, first, exact, annotated)
	}
	return dst
}

func isAnnotated(header string, annotated uint) bool {
	for i := 0; annotated>>i != 0; i++ {
		if annotated>>i&1 != 0 && brokerHeaders[i].header == header {
			return true
		}
	}
	return false
}

// appendLongIdentifier adds an identifier that does not fit a short string as a header.
func appendLongIdentifier(dst table.Table, name string, id Value) table.Table {
	_, isText := id.Text()
	if _, fits := shortText(id); !isText || fits && id.Type() != TypeBinary {
		return dst
	}
	value := id.Field()
	if id.Type() == TypeBinary { // an identifier is not text, even if it is valid UTF-8
		value.Kind = table.Bytes
	}
	return append(dst, table.Field{Name: name, Value: value})
}

// restoreHeaders replaces converted headers in dst[first:] by the originals in annotationHeaders.
func restoreHeaders(dst table.Table, first int, exact Value, annotated uint) table.Table {
	originals, _ := table.DecodeBorrowed(exact.Data()) // a publisher may have set anything
	originals = slices.DeleteFunc(originals, func(f table.Field) bool { return isAnnotated(f.Name, annotated) })
	names := make(map[string]bool, len(originals))
	for i := range originals {
		names[originals[i].Name] = true
	}
	kept := slices.DeleteFunc(dst[first:], func(f table.Field) bool { return names[f.Name] })
	return append(dst[:first+len(kept)], originals...)
}

// Update applies the changes that the broker made to the result of Decode: a removed expiration and
// the brokerHeaders. now is the time in Unix ms of a death that was just added.
func (m *Message) Update(p *table.Properties, now int64) {
	m.HasTTL = m.HasTTL && p.Has&table.HasExpiration != 0
	before := m.AppendHeaders(nil)
	var annotations Entries
	var changed []string
	for _, h := range brokerHeaders {
		old, had := before.Get(h.header)
		value, has := p.Headers.Get(h.header)
		// The broker can only remove CC. Encoding it again would turn a binary into a routing key.
		if had == has && (!has || h.header == headerCC || table.Equal(old, value)) {
			continue
		}
		changed = append(changed, h.header, h.annotation)
		if has && h.header == headerDeath {
			annotations = appendDeaths(annotations, value.List, m.Annotation(annotationDeaths), now)
		} else if has {
			annotations = AppendField(appendSymbol(annotations, h.annotation), &value)
		}
	}
	for key, value := range m.Annotations.All {
		if !slices.ContainsFunc(changed, key.Is) {
			annotations = append(append(annotations, key...), value...)
		}
	}
	m.Annotations = annotations
	if _, has := p.Headers.Get(headerCC); !has && slices.Contains(changed, headerCC) {
		m.hideCC()
	}
}

// hideCC adds an empty annotation if a list named CC is left in another place, such as the immutable
// application properties. Its keys would otherwise route the next dead letter.
func (m *Message) hideCC() {
	if cc, _ := m.AppendHeaders(nil).Get(headerCC); len(cc.List) > 0 {
		m.Annotations = append(appendSymbol(m.Annotations, AnnotationCC), codeList0)
	}
}

// convert sets everything except the body from another protocol's properties. The sections are
// written into buf, which is returned.
func (m *Message) convert(buf []byte, p *table.Properties, lossless bool) []byte {
	m.Header = Header{
		HasDurable: p.Has&table.HasDeliveryMode != 0, Durable: p.DeliveryMode == 2,
		HasPriority: p.Has&table.HasPriority != 0, Priority: p.Priority,
	}
	if p.Has&table.HasExpiration != 0 {
		ms, err := strconv.ParseInt(p.Expiration, 10, 64)
		m.HasTTL, m.TTL = err == nil, uint32(min(max(ms, 0), math.MaxUint32))
	}
	buf = appendAnnotations(buf[:0], p)
	if lossless {
		buf = appendOriginals(buf, p)
	}
	properties := len(buf)
	buf = appendProperties(buf, p)
	application := len(buf)
	buf = appendApplicationProperties(buf, p.Headers)
	m.Annotations, m.Properties, m.Application = buf[:properties], buf[properties:application], buf[application:]
	return buf
}

func appendAnnotations(dst []byte, p *table.Properties) []byte {
	if p.Has&table.HasType != 0 {
		dst = appendString(appendSymbol(dst, annotationType), p.Type)
	}
	for i := range p.Headers {
		switch f := &p.Headers[i]; {
		case f.Name == headerCC:
			dst = AppendField(appendSymbol(dst, AnnotationCC), &f.Value)
		case f.Name == headerDeath && len(f.Value.List) > 0:
			dst = appendDeaths(dst, f.Value.List, nil, 0)
		case strings.HasPrefix(f.Name, "x-") && utf8.ValidString(f.Name):
			dst = AppendField(appendSymbol(dst, f.Name), &f.Value)
		}
	}
	return dst
}

// appendOriginals writes the annotations from which Decode restores what the conversion loses.
func appendOriginals(dst []byte, p *table.Properties) []byte {
	if p.Has&table.HasClusterID != 0 {
		dst = appendString(appendSymbol(dst, annotationClusterID), p.ClusterID)
	}
	start := len(dst)
	dst = append(appendSymbol(dst, annotationHeaders), codeBinary|wide, 0, 0, 0, 0)
	content := len(dst)
	for i := range p.Headers {
		switch f := &p.Headers[i]; {
		case f.Name == headerCC, f.Name == headerDeath:
		case f.Name == annotationExchange, f.Name == annotationRoutingKey,
			!convertsExactly(&f.Value), !utf8.ValidString(f.Name):
			dst = table.Append(dst, p.Headers[i:i+1])
		}
	}
	if len(dst) == content {
		return dst[:start]
	}
	be.PutUint32(dst[content-4:], uint32(len(dst)-content))
	return dst
}

// propertyBits has the source of each field of the properties section.
var propertyBits = [...]table.Present{
	PropMessageID: table.HasMessageID, PropUserID: table.HasUserID, PropReplyTo: table.HasReplyTo,
	PropCorrelationID: table.HasCorrelationID, PropContentType: table.HasContentType,
	PropContentEncoding: table.HasContentEncoding, PropCreationTime: table.HasTimestamp,
	PropGroupID: table.HasAppID,
}

func appendProperties(dst []byte, p *table.Properties) []byte {
	count := len(propertyBits)
	for count > 0 && p.Has&propertyBits[count-1] == 0 {
		count--
	}
	// The section is written even if it is empty: applications dereference it without checking.
	dst, at := openCompound(appendDescriptor(dst, DescProperties), codeList)
	for _, bit := range propertyBits[:count] {
		switch p.Has & bit {
		case table.HasMessageID:
			dst = appendIdentifier(dst, p.MessageID)
		case table.HasUserID:
			dst = appendText(dst, codeBinary, p.UserID)
		case table.HasReplyTo:
			var buf [128]byte
			address := AppendEscaped(append(buf[:0], QueuePrefix...), p.ReplyTo)
			dst = append(appendSize(dst, codeString, len(address)), address...)
		case table.HasCorrelationID:
			dst = appendIdentifier(dst, p.CorrelationID)
		case table.HasContentType:
			dst = appendSymbol(dst, validText(p.ContentType))
		case table.HasContentEncoding:
			dst = appendSymbol(dst, validText(p.ContentEncoding))
		case table.HasTimestamp:
			dst = appendTimestamp(dst, milliseconds(p.Timestamp))
		case table.HasAppID:
			dst = appendText(dst, codeString, validText(p.AppID))
		default:
			dst = append(dst, codeNull)
		}
	}
	return closeCompound(dst, at, count)
}

// appendApplicationProperties omits arrays and tables, which the section does not permit.
func appendApplicationProperties(dst []byte, headers table.Table) []byte {
	start, count := len(dst), 0
	dst, at := openCompound(appendDescriptor(dst, DescApplicationProperties), codeMap)
	for i := range headers {
		f := &headers[i]
		if f.Value.Kind != table.Array && f.Value.Kind != table.Nested &&
			!strings.HasPrefix(f.Name, "x-") && utf8.ValidString(f.Name) {
			dst = AppendField(appendText(dst, codeString, f.Name), &f.Value)
			count += 2
		}
	}
	if count == 0 {
		return dst[:start]
	}
	return closeCompound(dst, at, count)
}

// AppendEscaped percent-encodes a name for an address.
func AppendEscaped(dst []byte, name string) []byte {
	const digits = "0123456789ABCDEF"
	for i := range len(name) {
		switch c := name[i]; {
		case c|0x20 >= 'a' && c|0x20 <= 'z', c >= '0' && c <= '9', c == '-', c == '.', c == '_', c == '~':
			dst = append(dst, c)
		default:
			dst = append(dst, '%', digits[c>>4], digits[c&15])
		}
	}
	return dst
}
