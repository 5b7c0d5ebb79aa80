package amqp10

import (
	"bytes"
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// Edit returns the stored properties for a copy of a message, given its body and the edited result of
// Decode. Decode loses fields such as the subject and types such as UUID. So Edit converts the
// properties back with and without the edits, and takes only what differs between the two.
func Edit(original *message.Message, p *table.Properties, body []byte) []byte {
	var m, before, after Message
	m.Load(original)
	unedited := m.Decode(nil)
	new(Converter).convert(&before, &unedited, original.Body(), true)
	edited := *p // convert changes it
	new(Converter).convert(&after, &edited, body, true)

	m.Header = after.Header
	if !bytes.Equal(body, original.Body()) || p.Type != unedited.Type {
		m.form, m.heads = after.form, nil
	}
	if !bytes.Equal(before.Properties, after.Properties) {
		section, at := openCompound(appendDescriptor(nil, DescProperties), codeList)
		for i := range PropReplyToGroupID + 1 {
			v := after.Property(i)
			if bytes.Equal(v, before.Property(i)) {
				v = m.Property(i)
			}
			if v == nil {
				v = Value{codeNull}
			}
			section = append(section, v...)
		}
		m.Properties = closeCompound(section, at, PropReplyToGroupID+1)
	}
	if changes := changedEntries(&before, &after); len(changes) > 0 {
		m.editEntries(changes, &after)
	}
	return m.appendStored(nil)
}

// changedEntries returns the annotations and application properties that differ; nil is a removal.
func changedEntries(before, after *Message) map[string]Value {
	old, changes := map[string]Value{}, map[string]Value{}
	for key, value := range slices.Concat(before.Annotations, before.Application.Entries()).All {
		old[alias(key.Data())] = value
		changes[alias(key.Data())] = nil
	}
	for key, value := range slices.Concat(after.Annotations, after.Application.Entries()).All {
		name := alias(key.Data())
		changes[name] = value
		if bytes.Equal(value, old[name]) {
			delete(changes, name)
		}
	}
	for _, h := range brokerHeaders { // the annotation would hide the edit
		if value, changed := changes[h.header]; changed {
			changes[h.annotation] = value
		}
	}
	return changes
}

// editEntries leaves a changed entry in its section. A new entry goes where after has it.
func (m *Message) editEntries(changes map[string]Value, after *Message) {
	existing := map[string]bool{}
	for key := range slices.Concat(m.Annotations, m.Application.Entries()).All {
		existing[alias(key.Data())] = true
	}
	merge := func(own, converted Entries) (merged Entries, count int) {
		add := func(key, value Value) {
			if value != nil {
				merged = append(append(merged, key...), value...)
				count += 2
			}
		}
		for key, value := range own.All {
			if edited, changed := changes[alias(key.Data())]; changed {
				value = edited
			}
			add(key, value)
		}
		for key := range converted.All {
			if name := alias(key.Data()); !existing[name] {
				add(key, changes[name])
			}
		}
		return merged, count
	}
	m.Annotations, _ = merge(m.Annotations, after.Annotations)
	entries, count := merge(m.Application.Entries(), after.Application.Entries())
	section, at := openCompound(appendDescriptor(nil, DescApplicationProperties), codeMap)
	m.Application = closeCompound(append(section, entries...), at, count)
}
