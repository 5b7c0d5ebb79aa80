package amqp10

import "bytes"

// Metadata remembers the parts of a message that determine its properties in other protocols.
type Metadata struct {
	header   Header
	form     bodyForm
	empty    bool
	sections [3][]byte
}

// Repeats remembers the metadata of m and reports whether it equals that of the previous message.
func (d *Metadata) Repeats(m *Message) bool {
	same := d.header == m.Header && d.form == m.form && d.empty == (len(m.body) == 0)
	d.header, d.form, d.empty = m.Header, m.form, len(m.body) == 0
	for i, section := range [...][]byte{m.Annotations, m.Properties, m.Application} {
		if !bytes.Equal(d.sections[i], section) {
			d.sections[i], same = append(d.sections[i][:0], section...), false
		}
	}
	return same
}
