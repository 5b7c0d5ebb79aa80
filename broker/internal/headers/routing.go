// Package headers reads and writes the message headers and properties that have a meaning to the
// broker. Its functions keep no state, read no clock, and never modify a table they are given.
// Error texts are RabbitMQ's.
package headers

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// The headers of sender-selected distribution: arrays of further routing keys.
const (
	CC  = "CC"
	BCC = "BCC"
)

// Selection is what the headers CC and BCC of a message ask for.
type Selection struct {
	Keys  [][]byte // of both, for Publish.Keys; copies
	Blind []byte   // those of BCC, as message.AppendKey writes them
	BCC   bool     // there is such a header, and the session must remove it
}

// Select reads CC and BCC, ignoring elements that are not strings. fault is set if either header is
// not an array.
func Select(headers table.Table) (s Selection, fault string) {
	for _, name := range [...]string{CC, BCC} {
		v, ok := headers.Get(name)
		if !ok {
			continue
		}
		if v.Kind != table.Array {
			return Selection{}, fmt.Sprintf(`invalid message: {unacceptable_type_in_header,"%s",%s}`, name, v.Kind)
		}
		s.BCC = name == BCC
		for _, e := range v.List {
			if e.Kind != table.String {
				continue
			}
			key := []byte(e.Str)
			s.Keys = append(s.Keys, key)
			if s.BCC {
				s.Blind = message.AppendKey(s.Blind, key)
			}
		}
	}
	return s, ""
}

// With returns a copy of headers in which name has the given value.
func With(headers table.Table, name string, v table.Value) table.Table {
	out := append(make(table.Table, 0, len(headers)+1), headers...)
	out.Set(name, v)
	return out
}

// Without returns a copy of headers that lacks name.
func Without(headers table.Table, name string) table.Table {
	out := slices.Clone(headers)
	out.Delete(name)
	return out
}

// CCKeys are the keys of a stored message's CC header.
func CCKeys(headers table.Table) (keys [][]byte) {
	v, _ := headers.Get(CC)
	for _, e := range v.List {
		if e.Kind == table.String {
			keys = append(keys, []byte(e.Str))
		}
	}
	return keys
}

// BCCKeys are the keys that a message's BCC header had.
func BCCKeys(m *message.Message) (keys [][]byte) {
	for blind := m.Blind(); ; {
		key, rest, ok := message.CutKey(blind)
		if !ok {
			return keys
		}
		keys, blind = append(keys, key), rest
	}
}
