// Package amqp10 is the AMQP 1.0 codec: the type system, frames, messages, and the conversion
// between AMQP 1.0 messages and the properties that the other protocols share.
//
// Values are read in place. Check validates untrusted bytes once; the accessors then alias those
// bytes and do not allocate.
package amqp10

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"unsafe"

	"github.com/firemq/firemq/frames/table"
)

// Format codes. The high nibble determines the width of the value.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBool       = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	wide = 0x10 // turns a code with a 1-byte size into the code with a 4-byte size
)

// Type is a value's type, regardless of its encoding.
type Type uint8

// The types. The three decimal widths share TypeDecimal.
const (
	TypeInvalid Type = iota
	TypeNull
	TypeBool
	TypeUbyte
	TypeUshort
	TypeUint
	TypeUlong
	TypeByte
	TypeShort
	TypeInt
	TypeLong
	TypeFloat
	TypeDouble
	TypeDecimal
	TypeChar
	TypeTimestamp
	TypeUUID
	TypeBinary
	TypeString
	TypeSymbol
	TypeList
	TypeMap
	TypeArray
	TypeDescribed
)

var types = [256]Type{
	codeDescribed: TypeDescribed, codeNull: TypeNull,
	codeTrue: TypeBool, codeFalse: TypeBool, codeBool: TypeBool,
	codeUbyte: TypeUbyte, codeUshort: TypeUshort,
	codeUint0: TypeUint, codeSmallUint: TypeUint, codeUint: TypeUint,
	codeUlong0: TypeUlong, codeSmallUlong: TypeUlong, codeUlong: TypeUlong,
	codeByte: TypeByte, codeShort: TypeShort,
	codeSmallInt: TypeInt, codeInt: TypeInt, codeSmallLong: TypeLong, codeLong: TypeLong,
	codeFloat: TypeFloat, codeDouble: TypeDouble,
	codeDecimal32: TypeDecimal, codeDecimal64: TypeDecimal, codeDecimal128: TypeDecimal,
	codeChar: TypeChar, codeTimestamp: TypeTimestamp, codeUUID: TypeUUID,
	codeBinary: TypeBinary, codeBinary | wide: TypeBinary,
	codeString: TypeString, codeString | wide: TypeString,
	codeSymbol: TypeSymbol, codeSymbol | wide: TypeSymbol,
	codeList0: TypeList, codeList: TypeList, codeList | wide: TypeList,
	codeMap: TypeMap, codeMap | wide: TypeMap,
	codeArray: TypeArray, codeArray | wide: TypeArray,
}

// widths has, by a code's high nibble, the width of a fixed-width value or of the size prefix.
var widths = [16]uint8{5: 1, 6: 2, 7: 4, 8: 8, 9: 16, 10: 1, 11: 4, 12: 1, 13: 4, 14: 1, 15: 4}

const (
	// MaxDepth limits nesting. It leaves room for the deepest field table inside a section.
	MaxDepth = table.MaxDepth + 4
	// maxEmptyElements limits arrays of zero-width values, whose size does not bound their count.
	maxEmptyElements = 16
)

var (
	errTruncated = errors.New("a value is truncated or has an unknown format code")
	errCount     = errors.New("the count of a list, map or array does not match its size")
	errDepth     = fmt.Errorf("values are nested deeper than %d levels", MaxDepth)
	errEmpty     = fmt.Errorf("an array has more than %d zero-width elements", maxEmptyElements)
)

var be = binary.BigEndian

// Value is exactly one encoded value, with its constructor. An empty Value is null.
type Value []byte

// dataSize returns the length of the value that starts b and has the given code, or -1.
func dataSize(code byte, b []byte) int {
	n := uint64(widths[code>>4])
	if types[code] == TypeInvalid || n > uint64(len(b)) {
		return -1
	}
	if code >= codeBinary {
		if n += bigEndian(b[:n]); n > uint64(len(b)) {
			return -1
		}
	}
	return int(n)
}

func bigEndian(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}

// Cut splits the first value off b without looking inside it. Both results are nil if b does not
// start with a complete value.
func Cut(b []byte) (v Value, rest []byte) {
	at := 0
	for missing := 1; missing > 0; {
		if at >= len(b) {
			return nil, nil
		}
		code := b[at]
		at++
		if code == codeDescribed {
			missing++
			continue
		}
		n := dataSize(code, b[at:])
		if n < 0 {
			return nil, nil
		}
		at += n
		missing--
	}
	return b[:at], b[at:]
}

// Check is Cut that also validates everything inside the value, in time linear in its length.
func Check(b []byte) (v Value, rest []byte, err error) {
	if rest, err = check(b, 0); err != nil {
		return nil, nil, err
	}
	return b[:len(b)-len(rest)], rest, nil
}

func check(b []byte, depth int) ([]byte, error) {
	code, b, err := checkConstructor(b, depth)
	if err != nil {
		return nil, err
	}
	return checkData(code, b, depth)
}

func checkConstructor(b []byte, depth int) (code byte, rest []byte, err error) {
	for len(b) > 0 && b[0] == codeDescribed {
		if depth++; depth > MaxDepth {
			return 0, nil, errDepth
		}
		if b, err = check(b[1:], depth); err != nil {
			return 0, nil, err
		}
	}
	if len(b) == 0 {
		return 0, nil, errTruncated
	}
	return b[0], b[1:], nil
}

func checkData(code byte, b []byte, depth int) (rest []byte, err error) {
	n := dataSize(code, b)
	if n < 0 {
		return nil, errTruncated
	}
	if code < codeList {
		return b[n:], nil
	}
	if depth++; depth > MaxDepth {
		return nil, errDepth
	}
	w := int(widths[code>>4])
	if n < 2*w {
		return nil, errCount
	}
	count, items := bigEndian(b[w:2*w]), b[2*w:n]
	switch {
	case types[code] == TypeMap && count%2 != 0:
		err = errCount
	case types[code] != TypeArray:
		for ; count > 0 && err == nil; count-- {
			items, err = check(items, depth)
		}
	case count > 0 || len(items) > 0: // some clients omit the constructor of an empty array
		code, items, err = checkConstructor(items, depth)
		if err == nil && widths[code>>4] == 0 && count > maxEmptyElements {
			err = errEmpty
		}
		for ; count > 0 && err == nil; count-- {
			items, err = checkData(code, items, depth)
		}
	}
	if err == nil && len(items) > 0 {
		err = errCount
	}
	return b[n:], err
}

// Type returns the value's type.
func (v Value) Type() Type {
	if len(v) == 0 {
		return TypeNull
	}
	return types[v[0]]
}

// IsNull reports whether the value is null or absent.
func (v Value) IsNull() bool { return len(v) == 0 || v[0] == codeNull }

// Data returns the bytes after the format code and the size.
func (v Value) Data() []byte {
	switch {
	case len(v) == 0:
		return nil
	case v[0] < codeBinary:
		return v[1:]
	}
	return v[1+widths[v[0]>>4]:]
}

// Bool returns the value of a boolean.
func (v Value) Bool() (value, ok bool) {
	if v.Type() != TypeBool {
		return false, false
	}
	return v[0] == codeTrue || v[0] == codeBool && v[1] != 0, true
}

// Uint returns the value of an unsigned integer of any width.
func (v Value) Uint() (uint64, bool) {
	if t := v.Type(); t < TypeUbyte || t > TypeUlong {
		return 0, false
	}
	return bigEndian(v[1:]), true
}

// Int returns the value of a timestamp in ms, or of any integer that fits.
func (v Value) Int() (int64, bool) {
	if t := v.Type(); t >= TypeByte && t <= TypeLong || t == TypeTimestamp {
		shift := 64 - 8*(len(v)-1)
		return int64(bigEndian(v[1:])) << shift >> shift, true
	}
	n, ok := v.Uint()
	return int64(n), ok && n <= math.MaxInt64
}

// Float returns the value of a float or a double.
func (v Value) Float() (float64, bool) {
	switch v.Type() {
	case TypeFloat:
		return float64(math.Float32frombits(be.Uint32(v[1:]))), true
	case TypeDouble:
		return math.Float64frombits(be.Uint64(v[1:])), true
	}
	return 0, false
}

// Text returns the content of a string, symbol or binary. The result aliases the value.
func (v Value) Text() (string, bool) {
	if t := v.Type(); t < TypeBinary || t > TypeSymbol {
		return "", false
	}
	return alias(v.Data()), true
}

// Is reports whether the value is a string, symbol or binary with the given content.
func (v Value) Is(text string) bool {
	s, ok := v.Text()
	return ok && s == text
}

func alias(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Described returns the descriptor and the value that it describes. The descriptor is Unknown if
// the value has none or has an unknown symbol.
func (v Value) Described() (Descriptor, Value) {
	if v.Type() != TypeDescribed {
		return Unknown, v
	}
	if v[1] == codeSmallUlong {
		return Descriptor(v[2]), v[3:]
	}
	descriptor, inner := Cut(v[1:])
	if code, ok := descriptor.Uint(); ok {
		return Descriptor(code), inner
	}
	name, _ := descriptor.Text()
	return descriptors[name], inner
}

// Bare returns the value without its descriptors.
func (v Value) Bare() Value {
	for v.Type() == TypeDescribed {
		_, v = v.Described()
	}
	return v
}

// items returns the bytes after the count of a list, map or array.
func (v Value) items() []byte {
	return v[min(len(v), 1+2*int(widths[v[0]>>4])):]
}

// Elements iterates over a list or an array. Any other value except null is its own only element,
// as in a field that permits multiple values. Array elements are copies, without descriptors.
func (v Value) Elements() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		switch v.Type() {
		case TypeNull:
		case TypeList:
			for e, rest := Cut(v.items()); e != nil && yield(e); {
				e, rest = Cut(rest)
			}
		case TypeArray:
			code, items, err := checkConstructor(v.items(), 0)
			if err != nil {
				return
			}
			count := bigEndian(v.Data()[:widths[v[0]>>4]])
			for range min(count, uint64(len(items)+maxEmptyElements)) {
				n := dataSize(code, items)
				if n < 0 || !yield(append(Value{code}, items[:n]...)) {
					return
				}
				items = items[n:]
			}
		default:
			yield(v)
		}
	}
}

// Contains reports whether one of the Elements has the given text.
func (v Value) Contains(text string) bool {
	for e := range v.Elements() {
		if e.Is(text) {
			return true
		}
	}
	return false
}

// Entries is the content of a map: encoded keys and values in turn.
type Entries []byte

// Entries returns the content of a map, which may be described, and nil for any other type.
func (v Value) Entries() Entries {
	if v = v.Bare(); v.Type() != TypeMap {
		return nil
	}
	return v.items()
}

// All iterates over the keys and values.
func (e Entries) All(yield func(key, value Value) bool) {
	for len(e) > 0 {
		key, rest := Cut(e)
		value, rest := Cut(rest)
		if value == nil || !yield(key, value) {
			return
		}
		e = rest
	}
}

// Get returns the first value whose key has the given text, or nil.
func (e Entries) Get(name string) Value {
	for key, value := range e.All {
		if key.Is(name) {
			return value
		}
	}
	return nil
}

// Fields reads the fields of a composite type in order. Missing fields are null. A field of the
// wrong type sets Invalid, so the caller checks once at the end.
type Fields struct {
	rest    []byte
	Invalid bool
}

// Fields starts reading a list, which may be described.
func (v Value) Fields() Fields {
	if v = v.Bare(); v.Type() != TypeList {
		return Fields{Invalid: true}
	}
	return Fields{rest: v.items()}
}

// Next returns the next field, or nil if it is null.
func (f *Fields) Next() (v Value) {
	if len(f.rest) == 0 {
		return nil
	}
	if f.rest[0] == codeNull {
		f.rest = f.rest[1:]
		return nil
	}
	v, f.rest = Cut(f.rest)
	f.Invalid = f.Invalid || v == nil
	return v
}

// Skip passes over n fields.
func (f *Fields) Skip(n int) {
	for range n {
		f.Next()
	}
}

// Required sets Invalid if the next field is null, and returns f for reading that field.
func (f *Fields) Required() *Fields {
	f.Invalid = f.Invalid || Value(f.rest).IsNull()
	return f
}

// OptionalUint reads an unsigned field of up to 32 bits.
func (f *Fields) OptionalUint() (value uint32, present bool) {
	v := f.Next()
	if v == nil {
		return 0, false
	}
	n, ok := v.Uint()
	f.Invalid = f.Invalid || !ok || n > math.MaxUint32
	return uint32(n), true
}

// Uint is OptionalUint with a default.
func (f *Fields) Uint(fallback uint32) uint32 {
	if n, present := f.OptionalUint(); present {
		return n
	}
	return fallback
}

// Bool reads a boolean field that defaults to false.
func (f *Fields) Bool() bool {
	v := f.Next()
	if v == nil {
		return false
	}
	value, ok := v.Bool()
	f.Invalid = f.Invalid || !ok
	return value
}

// Text reads a string, symbol or binary field. The result aliases the input.
func (f *Fields) Text() string {
	v := f.Next()
	s, ok := v.Text()
	f.Invalid = f.Invalid || v != nil && !ok
	return s
}
