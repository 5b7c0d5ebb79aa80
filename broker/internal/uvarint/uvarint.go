// Package uvarint encodes the sequences of integers in journal records and checkpoints.
package uvarint

import "encoding/binary"

// Append writes values after dst.
func Append(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// Reader consumes Rest and remembers whether a field was malformed.
type Reader struct {
	Rest      []byte
	Malformed bool
}

// Next returns the next integer, or 0 if it is malformed.
func (r *Reader) Next() uint64 {
	v, n := binary.Uvarint(r.Rest)
	r.Rest, r.Malformed = r.Rest[max(n, 0):], r.Malformed || n <= 0
	return v
}
