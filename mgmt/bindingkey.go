package mgmt

import (
	"encoding/base64"
	"encoding/binary"
	"hash/fnv"
	"net/url"
	"slices"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/phash2"
	"github.com/firemq/firemq/route"
)

// propertiesKey names a binding among those of the same two ends: the routing key, and a hash of the
// arguments if there are any. "~" is neither. Tools keep the key in their state, so it is RabbitMQ's.
func propertiesKey(key string, args table.Table) string {
	switch {
	case len(args) > 0:
		return formEscape(key) + argumentsSuffix(args)
	case key == "":
		return "~"
	}
	return formEscape(key)
}

// formEscape is form encoding with "~" escaped too.
func formEscape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "~", "%7E") }

func hashSuffix(sum uint32) string {
	return "~" + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}

func argumentsSuffix(args table.Table) string {
	var h phash2.Hash
	hashTable(&h, args.Sorted())
	return hashSuffix(uint32(h))
}

// formerSuffix is the argumentsSuffix of earlier releases.
func formerSuffix(args table.Table) string {
	h := fnv.New32a()
	h.Write(table.Append(nil, args.Sorted()))
	return hashSuffix(h.Sum32())
}

// hashTable adds a table as RabbitMQ represents it, a list of {Name, Type, Value}.
func hashTable(h *phash2.Hash, t table.Table) {
	for _, f := range t {
		h.Tuple(3)
		h.Binary([]byte(f.Name))
		hashValue(h, f.Value)
	}
	h.EndList()
}

func hashValue(h *phash2.Hash, v table.Value) {
	h.Atom(v.Kind.String())
	switch v.Kind {
	case table.String, table.Bytes:
		h.Binary([]byte(v.Str))
	case table.Nested:
		hashTable(h, v.Table)
	case table.Array:
		for _, element := range v.List {
			h.Tuple(2)
			hashValue(h, element)
		}
		h.EndList()
	case table.Float32, table.Float64:
		f, _ := v.AsFloat()
		h.Float(f)
	case table.Void:
		h.Atom("undefined")
	case table.Time:
		h.Int(int64(v.Num))
	default:
		if n, ok := v.AsInt(); ok {
			h.Int(n)
		} else { // a boolean, or a decimal, which no export can represent
			h.Atom(v.String())
		}
	}
}

// findBinding returns the index of the binding with a properties key, or -1.
func findBinding(all []route.Binding, props string) int {
	// In this order, because the decoded key of one binding can be the exact key of another.
	for _, matches := range []func(listed, key string) bool{matchesExactly, matchesDecoded} {
		i := slices.IndexFunc(all, func(b route.Binding) bool {
			if len(b.Args) == 0 {
				return props == "~" && b.Key == "" || matches(props, b.Key)
			}
			listed, found := strings.CutSuffix(props, argumentsSuffix(b.Args))
			if !found {
				listed, found = strings.CutSuffix(props, formerSuffix(b.Args))
			}
			return found && matches(listed, b.Key)
		})
		if i >= 0 {
			return i
		}
	}
	return -1
}

func matchesExactly(listed, key string) bool { return listed == formEscape(key) }

// matchesDecoded accepts other escapes than formEscape. Many clients put the listed key into the path
// unchanged, so that it arrives decoded.
func matchesDecoded(listed, key string) bool {
	decoded, _ := url.PathUnescape(formEscape(key)) // keeps the "+" of a space
	unescaped, err := url.QueryUnescape(listed)
	return listed == key || listed == decoded || err == nil && unescaped == key
}
