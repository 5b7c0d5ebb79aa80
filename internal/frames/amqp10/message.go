package amqp10

import (
	"errors"
	"fmt"
	"math"

	"github.com/firemq/firemq/frames/table"
)

// Header is the part of the header section that the broker keeps.
type Header struct {
	Durable     bool
	HasDurable  bool // false is explicit, not the default
	HasPriority bool
	HasTTL      bool
	Priority    uint8
	TTL         uint32 // ms
}

// bodyForm says how Message.body relates to the body sections. It is part of the disk format.
type bodyForm uint8

const (
	bodyData    bodyForm = iota // the payload of one data section in the shortest encoding
	bodyJoined                  // the joined payloads of data sections; see Message.heads
	bodyEncoded                 // amqp-value or amqp-sequence sections
	bodySplit                   // data sections as received; stored as bodyJoined
)

// Message is a view of a message's sections. It aliases the bytes given to Parse or Load.
// Delivery annotations are meant for one hop and are dropped.
type Message struct {
	Header
	Annotations Entries
	Properties  Value // the whole section, or nil
	Application Value // the whole application-properties section, or nil
	Footer      Value // the whole section, or nil

	form  bodyForm
	body  []byte
	heads dataHeads // with bodyJoined
}

// dataHeads holds the descriptors, constructors and sizes of consecutive data sections.
type dataHeads []byte

// cut returns the first head and the size of its payload; head is nil at the end.
func (h dataHeads) cut() (head []byte, size uint64, rest dataHeads) {
	if len(h) == 0 {
		return nil, 0, nil
	}
	_, b := Cut(h[1:])
	if len(b) == 0 || b[0] < codeBinary || len(b) <= int(widths[b[0]>>4]) {
		return nil, 0, nil
	}
	end := 1 + widths[b[0]>>4]
	return h[:len(h)-len(b[end:])], bigEndian(b[1:end]), b[end:]
}

// The fields of the properties section.
const (
	PropMessageID = iota
	PropUserID
	PropTo
	PropSubject
	PropReplyTo
	PropCorrelationID
	PropContentType
	PropContentEncoding
	PropAbsoluteExpiryTime
	PropCreationTime
	PropGroupID
	PropGroupSequence
	PropReplyToGroupID
)

// Annotations with a meaning to the broker.
const (
	annotationExchange   = "x-exchange"
	annotationRoutingKey = "x-routing-key"
	annotationOffset     = "x-stream-offset"
	annotationReturns    = "x-delivery-count"
	annotationAcquired   = "x-acquired-count"
	annotationDeaths     = "x-opt-deaths"
	annotationType       = "x-basic-type"
	annotationClusterID  = "x-basic-cluster-id"
	annotationHeaders    = "x-basic-headers" // a field table of the headers that do not convert exactly

	// AnnotationCC lists further routing keys.
	AnnotationCC = "x-cc"
)

// Parse validates an encoded message and makes m its view. The content of the body is opaque to
// the broker and is not validated. Sections may come in any order, because published clients do not
// keep the standard's. The sections of the body must be adjacent.
func (m *Message) Parse(b []byte) error {
	*m = Message{form: bodyEncoded}
	last := Unknown
	var seen [DescFooter - DescHeader + 1]bool
	for len(b) > 0 {
		section, rest := Cut(b)
		if section == nil {
			return errTruncated
		}
		d, v := section.Described()
		isBody := d >= DescData && d <= DescValue
		switch {
		case d < DescHeader || d > DescFooter:
			return errors.New("a value is not a message section")
		case d == last && (d == DescData || d == DescSequence):
		case seen[d-DescHeader], isBody && m.body != nil:
			return fmt.Errorf("section 0x%x is repeated or starts a second body", uint64(d))
		}
		seen[d-DescHeader] = true
		if !validSection(d, v.Type()) {
			return fmt.Errorf("section 0x%x has the wrong type", uint64(d))
		}
		if !isBody {
			if err := m.setSection(d, section, v); err != nil {
				return err
			}
		} else if m.body == nil {
			m.body = section
		} else {
			m.body = m.body[:len(m.body)+len(section)]
		}
		if d == DescData {
			m.form = bodySplit
		}
		b, last = rest, d
	}
	if m.body == nil { // Qpid Proton omits an empty body
		m.form = bodyJoined
	}
	if m.form == bodySplit && m.body[1] == codeSmallUlong {
		v, rest := Cut(m.body[3:])
		if data := v.Data(); len(rest) == 0 && (v[0] == codeBinary || len(data) > math.MaxUint8) {
			m.form, m.body = bodyData, data
		}
	}
	return nil
}

// MinSize returns a lower bound for the size of a message, given its first bytes. The bound is exact
// if they reach into the last section.
func MinSize(start []byte) uint64 {
	partial := start
	for section, rest := Cut(partial); section != nil; section, rest = Cut(rest) {
		partial = rest
	}
	head, size, _ := dataHeads(partial).cut()
	return max(uint64(len(start)-len(partial)+len(head))+size, uint64(len(start)))
}

func validSection(d Descriptor, t Type) bool {
	switch d {
	case DescHeader, DescProperties, DescSequence:
		return t == TypeList
	case DescData:
		return t == TypeBinary
	case DescValue:
		return true
	}
	return t == TypeMap || t == TypeNull
}

func (m *Message) setSection(d Descriptor, section, v Value) error {
	if _, err := check(v, 0); err != nil {
		return err
	}
	switch d {
	case DescHeader:
		f := v.Fields()
		m.HasDurable = !Value(f.rest).IsNull()
		m.Durable = f.Bool()
		priority, present := f.OptionalUint()
		m.Priority, m.HasPriority = uint8(priority), present
		m.TTL, m.HasTTL = f.OptionalUint()
		if f.Invalid || priority > math.MaxUint8 {
			return errors.New("a field of the header section has the wrong type")
		}
	case DescMessageAnnotations:
		m.Annotations = v.Entries()
	case DescProperties:
		m.Properties = section
	case DescApplicationProperties:
		m.Application = section
	case DescFooter:
		m.Footer = section
	}
	return nil
}

// Property returns a field of the properties section, or nil.
func (m *Message) Property(index int) Value {
	if len(m.Properties) == 0 {
		return nil
	}
	f := m.Properties.Fields()
	f.Skip(index)
	return f.Next()
}

// Annotation returns a message annotation, or nil.
func (m *Message) Annotation(name string) Value { return m.Annotations.Get(name) }

// Routing returns the exchange and routing key that the previous broker annotated, as far as they fit
// AMQP 0-9-1. The strings alias the message.
func (m *Message) Routing() (exchange, key string) {
	exchange, _ = shortText(m.Annotation(annotationExchange))
	key, _ = shortText(m.Annotation(annotationRoutingKey))
	return exchange, key
}

// WasRejected reports whether m is a dead letter whose latest death was a rejection.
func (m *Message) WasRejected() bool { return m.Annotation("x-last-death-reason").Is("rejected") }

// MetadataSize returns the size of everything except the header and the body.
func (m *Message) MetadataSize() int {
	return len(m.Annotations) + len(m.Properties) + len(m.Application) + len(m.Footer)
}

// BodyValue validates and returns the content of an amqp-value body. It is nil for other bodies.
func (m *Message) BodyValue() (Value, error) {
	if m.form != bodyEncoded || len(m.body) == 0 {
		return nil, nil
	}
	section, _, err := Check(m.body)
	if d, v := section.Described(); d == DescValue {
		return v, nil
	}
	return nil, err
}

// dataSections iterates over the heads and payloads of a bodySplit.
func (m *Message) dataSections(yield func(head, payload []byte) bool) {
	for section, rest := Cut(m.body); section != nil; section, rest = Cut(rest) {
		payload := section.Bare().Data()
		if !yield(section[:len(section)-len(payload)], payload) {
			return
		}
	}
}

// BodySize returns the length of what AppendBody writes.
func (m *Message) BodySize() (n int) {
	if m.form != bodySplit {
		return len(m.body)
	}
	for _, payload := range m.dataSections {
		n += len(payload)
	}
	return n
}

// AppendBody writes the body as other protocols see it: the payloads of data sections, or any other
// sections still encoded.
func (m *Message) AppendBody(dst []byte) []byte {
	if m.form != bodySplit {
		return append(dst, m.body...)
	}
	for _, payload := range m.dataSections {
		dst = append(dst, payload...)
	}
	return dst
}

// Envelope is what the broker adds to a message that it sends.
type Envelope struct {
	Exchange, Key []byte
	FirstAcquirer bool
	DeliveryCount uint32 // failed attempts
	Returns       int64  // requeues that count toward a delivery limit
	Acquired      int64  // all requeues, if the client is told
	HasOffset     bool
	Offset        uint64 // in a stream
}

// replaces reports whether the envelope has its own value for an annotation.
func (e *Envelope) replaces(key Value) bool {
	return key.Is(annotationExchange) || key.Is(annotationRoutingKey) ||
		e.HasOffset && key.Is(annotationOffset) || e.Returns > 0 && key.Is(annotationReturns) ||
		e.Acquired > 0 && key.Is(annotationAcquired)
}

// AppendHead writes the start of the message. The complete encoding is head, body and m.Footer,
// which lets the caller send a large body without copying it.
func (m *Message) AppendHead(dst []byte, e *Envelope) (head, body []byte) {
	dst = m.appendHeader(dst, e)

	dst, at := openCompound(appendDescriptor(dst, DescMessageAnnotations), codeMap)
	dst = appendString(appendSymbol(dst, annotationExchange), alias(e.Exchange))
	dst = appendString(appendSymbol(dst, annotationRoutingKey), alias(e.Key))
	count := 4
	if e.HasOffset {
		dst = appendLong(appendSymbol(dst, annotationOffset), int64(e.Offset))
		count += 2
	}
	if e.Acquired > 0 {
		dst = appendLong(appendSymbol(dst, annotationAcquired), e.Acquired)
		count += 2
	}
	if e.Returns > 0 {
		dst = appendLong(appendSymbol(dst, annotationReturns), e.Returns)
		count += 2
	}
	for key, value := range m.Annotations.All {
		if !e.replaces(key) {
			dst = append(append(dst, key...), value...)
			count += 2
		}
	}
	return m.appendBare(closeCompound(dst, at, count))
}

// AppendForwarded writes the whole message for another broker. The bare message is unchanged. The
// annotations in set replace those of the same name, and a null value removes one.
func (m *Message) AppendForwarded(dst []byte, set table.Table) []byte {
	dst = m.appendHeader(dst, &Envelope{})
	dst, at := openCompound(appendDescriptor(dst, DescMessageAnnotations), codeMap)
	count := 0
	for key, value := range m.Annotations.All {
		name, _ := key.Text()
		_, replaced := set.Get(name)
		if !replaced {
			dst = append(append(dst, key...), value...)
			count += 2
		}
	}
	for i := range set {
		if set[i].Value.Kind != table.Void {
			dst = AppendField(appendSymbol(dst, set[i].Name), &set[i].Value)
			count += 2
		}
	}
	dst, body := m.appendBare(closeCompound(dst, at, count))
	return append(append(dst, body...), m.Footer...)
}

// appendBare writes the bare message up to the rest of its body, which it returns.
func (m *Message) appendBare(dst []byte) (head, body []byte) {
	dst = append(append(dst, m.Properties...), m.Application...)
	body = m.body
	switch m.form {
	case bodyData:
		dst = appendSize(appendDescriptor(dst, DescData), codeBinary, len(body))
	case bodyJoined:
		for head, size, rest := m.heads.cut(); head != nil; head, size, rest = rest.cut() {
			if dst = append(dst, head...); len(rest) > 0 && size <= uint64(len(body)) {
				dst, body = append(dst, body[:size]...), body[size:]
			}
		}
	}
	return dst, body
}

func (m *Message) appendHeader(dst []byte, e *Envelope) []byte {
	dst, at := openCompound(appendDescriptor(dst, DescHeader), codeList)
	dst = appendBool(dst, m.Durable)
	if m.HasPriority {
		dst = append(dst, codeUbyte, m.Priority)
	} else {
		dst = append(dst, codeNull)
	}
	if m.HasTTL {
		dst = appendUint(dst, m.TTL)
	} else {
		dst = append(dst, codeNull)
	}
	// A dead letter may have been acquired from its previous queue.
	dst = appendBool(dst, e.FirstAcquirer && m.Annotation(annotationDeaths) == nil)
	return closeCompound(appendUint(dst, e.DeliveryCount), at, 5)
}
