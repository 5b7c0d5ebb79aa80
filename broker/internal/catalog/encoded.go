package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/firemq/firemq/broker/internal/inventory"
)

// A deleted vhost can have many thousands of definitions, and only its restore needs them. They stay
// in their stored form until then, so a start does not parse them and a save only copies them.
//
// This file searches compact JSON for keys. A string cannot imitate one, because its quotes are escaped.

// IsEncoded reports whether VHost is the only field that is set. Decoded returns the others.
func (d *Declarations) IsEncoded() bool { return d.encoded != nil }

// EncodedBytes returns the memory of the stored form, or 0.
func (d *Declarations) EncodedBytes() int { return cap(d.encoded) }

// Encoded returns the definitions of a vhost in their stored form.
func (d *Declarations) Encoded() (*Declarations, error) {
	p, err := d.MarshalJSON()
	if err != nil {
		return nil, err
	}
	return &Declarations{VHost: d.VHost, encoded: p}, nil
}

// Decoded is the inverse of Encoded. It returns d itself if that is not encoded.
func (d *Declarations) Decoded() (*Declarations, error) {
	if !d.IsEncoded() {
		return d, nil
	}
	decoded := new(Declarations)
	if err := decoded.UnmarshalJSON(d.encoded); err != nil {
		return nil, err
	}
	if decoded.VHost != d.VHost || decoded.Meta == nil {
		return nil, fmt.Errorf("definitions of a deleted object: they do not declare vhost '%s'", d.VHost)
	}
	return decoded, nil
}

// QueuesWith returns the definitions of the queues with these ascending ids, and decodes no others.
func (d *Declarations) QueuesWith(ids []uint64) (found []*QueueDef, _ error) {
	for i := range d.Queues {
		if _, wanted := slices.BinarySearch(ids, d.Queues[i].ID); wanted {
			found = append(found, &d.Queues[i])
		}
	}
	// Only the value of a parameter can resemble a step, and parameters follow all queues.
	for rest := d.encoded; len(found) < len(ids); rest = rest[1:] {
		start := bytes.Index(rest, []byte(`{"op":"`+OpDeclareQueue+`"`))
		if start < 0 {
			break
		}
		rest = rest[start:]
		if _, wanted := slices.BinarySearch(ids, firstQueueID(rest)); !wanted {
			continue
		}
		var c Change[struct{}]
		err := json.NewDecoder(bytes.NewReader(rest)).Decode(&c)
		if err == nil {
			err = c.complete()
		}
		if err != nil {
			return nil, fmt.Errorf("definitions of a deleted object: %w", err)
		}
		if c.Queue == nil {
			break
		}
		found = append(found, c.Queue)
	}
	return found, nil
}

// firstQueueID returns 0 if the steps have none.
func firstQueueID(steps []byte) uint64 {
	_, rest, _ := bytes.Cut(steps, []byte(`,"ID":`))
	digits, _, _ := bytes.Cut(rest, []byte(","))
	id, _ := strconv.ParseUint(string(digits), 10, 64)
	return id
}

const definitionsKey = `,"definitions":`

// Row equals json.Marshal, which would scan all definitions again.
func (d Deleted) Row() ([]byte, error) {
	if d.Defs == nil {
		return json.Marshal(&d)
	}
	defs, err := d.Defs.MarshalJSON()
	if err != nil {
		return nil, err
	}
	d.Defs = nil
	head, err := json.Marshal(&d)
	if err != nil {
		return nil, err
	}
	return slices.Concat(head[:len(head)-1], []byte(definitionsKey), defs, []byte("}")), nil
}

// DecodeSaved is decode for a definitions.json that a broker has saved, with one Row on each line of
// its deleted objects. The definitions of deleted vhosts stay encoded, and are not validated.
func DecodeSaved(document []byte, decode func([]byte) (Snapshot, error)) (Snapshot, error) {
	rest, defs := cutDefinitions(document)
	if defs == nil {
		return decode(document)
	}
	s, err := decode(rest)
	if err != nil || len(s.Deleted) != len(defs) {
		return decode(document)
	}
	for i := range s.Deleted {
		d := &s.Deleted[i]
		d.Defs = &Declarations{VHost: d.VHost}
		if d.Kind == inventory.VHost && !d.Restored {
			d.Defs.encoded = bytes.Clone(defs[i]) // or one object would retain the whole document
		} else if err := d.Defs.UnmarshalJSON(defs[i]); err != nil {
			return s, err
		}
	}
	return s, nil
}

// cutDefinitions removes the definitions of the deleted objects from a document. It returns no
// definitions if the document has another layout.
func cutDefinitions(document []byte) (rest []byte, defs [][]byte) {
	_, rows, _ := bytes.Cut(document, []byte("\n  \"deleted\": [\n"))
	if rows == nil {
		return nil, nil
	}
	rest = bytes.Clone(document[:len(document)-len(rows)])
	for !bytes.HasPrefix(rows, []byte("  ]")) {
		var row []byte
		row, rows, _ = bytes.Cut(rows, []byte("\n"))
		head, tail, _ := bytes.Cut(row, []byte(definitionsKey))
		if !bytes.HasSuffix(bytes.TrimSuffix(tail, []byte(",")), []byte("]}}")) {
			return nil, nil
		}
		end := bytes.LastIndexByte(tail, '}')
		defs = append(defs, tail[:end])
		rest = append(append(rest, head...), tail[end:]...)
	}
	return append(rest, rows...), defs
}
