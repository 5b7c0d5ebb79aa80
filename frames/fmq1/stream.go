package fmq1

import "github.com/firemq/firemq/frames/table"

// CapStreams is the capability of Subscribe.Offset, Subscribe.Name, Deliver.Offset and CommitOffset.
// A server lists it if the client does.
const CapStreams = "streams"

// Raw is one MessagePack value in its encoded form. Empty means absent. Decoding copies it.
type Raw []byte

// IsZero reports whether r is left out of a header.
func (r Raw) IsZero() bool { return len(r) == 0 }

// Msgsize is the encoded size.
func (r Raw) Msgsize() int { return len(r) }

// MarshalMsg appends r.
func (r Raw) MarshalMsg(b []byte) ([]byte, error) { return append(b, r...), nil }

// UnmarshalMsg takes the next value of b.
func (r *Raw) UnmarshalMsg(b []byte) ([]byte, error) {
	rest, err := skip(b, 0)
	if err == nil {
		*r = append((*r)[:0], b[:len(b)-len(rest)]...)
	}
	return rest, err
}

// Value converts r as DecodeTable converts the values of a map.
func (r Raw) Value() (table.Value, error) {
	t, err := DecodeTable(append([]byte("\x81\xa1v"), r...))
	v, _ := t.Get("v")
	return v, err
}
