// Package phash2 computes Erlang's portable hash of terms. RabbitMQ derives values from it that must stay
// the same in a migration: the placement of x-modulus-hash, and the names of bindings in its HTTP API.
package phash2

import (
	"encoding/binary"
	"math"
)

// Hash is erlang:phash2 with the range 2^32 of the terms added so far. Add a list as its elements and
// EndList. A list must not contain integers from 0 to 255, which Erlang hashes as text.
type Hash uint32

// golden is the golden ratio. Each type of term uses another multiple of it.
const golden = 0x9e3779b9

// mix is the mixing step of Bob Jenkins's hash of 1996.
func mix(a, b, c uint32) (uint32, uint32, uint32) {
	for _, shift := range [...][3]uint{{13, 8, 13}, {12, 16, 5}, {3, 10, 15}} {
		a = (a - b - c) ^ c>>shift[0]
		b = (b - c - a) ^ a<<shift[1]
		c = (c - a - b) ^ b>>shift[2]
	}
	return a, b, c
}

func (h *Hash) add(multiple, x, y uint32) {
	_, _, c := mix(multiple*golden+x, multiple*golden+y, uint32(*h))
	*h = Hash(c)
}

// EndList ends a list.
func (h *Hash) EndList() {
	const emptyList = 3468870702
	if *h == 0 {
		*h = emptyList
		return
	}
	h.add(2, 2, 0)
}

// Tuple precedes the n elements of a tuple.
func (h *Hash) Tuple(n int) { h.add(9, uint32(n), 0) }

// Atom adds an atom with an ASCII name.
func (h *Hash) Atom(name string) {
	var x uint32
	for i := range len(name) {
		x = x<<4 + uint32(name[i])
		high := x & 0xf0000000
		x ^= high>>24 ^ high
	}
	if *h == 0 {
		*h = Hash(x)
		return
	}
	h.add(3, x, 0)
}

// Int adds an integer.
func (h *Hash) Int(n int64) {
	const small = 1 << 27
	switch {
	case n < -small:
		h.add(10, uint32(-n), uint32(uint64(-n)>>32))
	case n >= small:
		h.add(11, uint32(n), uint32(n>>32))
	case n < 0:
		h.add(1, uint32(-n), 0)
		fallthrough
	default:
		h.add(1, uint32(n), 0)
	}
}

// Float adds a floating-point number.
func (h *Hash) Float(f float64) {
	var bits uint64
	if f != 0 { // both zeros have one hash
		bits = math.Float64bits(f)
	}
	h.add(12, uint32(bits>>32), uint32(bits))
}

// Binary adds a binary.
func (h *Hash) Binary(p []byte) {
	*h += 13 * golden % (1 << 32)
	if len(p) == 0 {
		return
	}
	word := binary.LittleEndian.Uint32
	a, b, c, size := uint32(golden), uint32(golden), uint32(*h), uint32(len(p))
	for ; len(p) >= 12; p = p[12:] {
		a, b, c = mix(a+word(p), b+word(p[4:]), c+word(p[8:]))
	}
	var rest [12]byte
	copy(rest[:], p)
	_, _, c = mix(a+word(rest[:]), b+word(rest[4:]), c+size+word(rest[8:])<<8)
	*h = Hash(c)
}
