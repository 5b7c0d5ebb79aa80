package amqp10

import (
	"fmt"
	"math"
)

// Go types for Append.
type (
	// Symbol is encoded as a symbol.
	Symbol string
	// Timestamp is encoded as a timestamp, in Unix ms.
	Timestamp int64
	// List is encoded as a list.
	List []any
	// Map is encoded as a map. It holds keys and values in turn.
	Map []any
	// Array is encoded as an array. Its elements are all strings, all symbols or all maps.
	Array []any
	// Described is a value with a descriptor, which is a Descriptor or a Symbol.
	Described struct{ Descriptor, Value any }
)

// Composite returns a described list.
func Composite(d Descriptor, fields ...any) Described { return Described{d, List(fields)} }

// Append encodes a Go value. It allocates, so code that runs per message uses the typed functions.
func Append(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, codeNull)
	case Value:
		if len(v) == 0 {
			return append(dst, codeNull)
		}
		return append(dst, v...)
	case bool:
		return appendBool(dst, v)
	case uint8:
		return append(dst, codeUbyte, v)
	case uint16:
		return be.AppendUint16(append(dst, codeUshort), v)
	case uint32:
		return appendUint(dst, v)
	case uint64:
		if v <= math.MaxUint8 {
			return append(dst, codeSmallUlong, byte(v))
		}
		return be.AppendUint64(append(dst, codeUlong), v)
	case Descriptor:
		return Append(dst, uint64(v))
	case int64:
		return appendLong(dst, v)
	case float64:
		return be.AppendUint64(append(dst, codeDouble), math.Float64bits(v))
	case Timestamp:
		return appendTimestamp(dst, int64(v))
	case string:
		return appendText(dst, codeString, v)
	case Symbol:
		return appendText(dst, codeSymbol, string(v))
	case []byte:
		return appendText(dst, codeBinary, alias(v))
	case Described:
		return Append(Append(append(dst, codeDescribed), v.Descriptor), v.Value)
	case List:
		return appendCompound(dst, codeList, v)
	case Map:
		return appendCompound(dst, codeMap, v)
	case Array:
		return appendArray(dst, v)
	}
	panic(fmt.Sprintf("BUG: amqp10: cannot encode a %T", value))
}

func appendCompound(dst []byte, code byte, items []any) []byte {
	dst, at := openCompound(dst, code)
	for _, item := range items {
		dst = Append(dst, item)
	}
	return closeCompound(dst, at, len(items))
}

func appendArray(dst []byte, items []any) []byte {
	dst, at := openCompound(dst, codeArray)
	constructor := len(dst)
	dst = append(dst, codeString|wide)
	for _, item := range items {
		v := Value(Append(nil, item))
		dst[constructor] = v[0] | wide
		data := v.Data()
		if v[0] == codeMap { // widen the count too
			data = append([]byte{0, 0, 0}, data...)
		}
		dst = append(be.AppendUint32(dst, uint32(len(data))), data...)
	}
	return closeCompound(dst, at, len(items))
}

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, codeTrue)
	}
	return append(dst, codeFalse)
}

func appendUint(dst []byte, v uint32) []byte {
	switch {
	case v == 0:
		return append(dst, codeUint0)
	case v <= math.MaxUint8:
		return append(dst, codeSmallUint, byte(v))
	}
	return be.AppendUint32(append(dst, codeUint), v)
}

func appendLong(dst []byte, v int64) []byte { return be.AppendUint64(append(dst, codeLong), uint64(v)) }

func appendTimestamp(dst []byte, ms int64) []byte {
	return be.AppendUint64(append(dst, codeTimestamp), uint64(ms))
}

// appendSize writes the constructor and size of a binary, string or symbol.
func appendSize(dst []byte, code byte, n int) []byte {
	if n <= math.MaxUint8 {
		return append(dst, code, byte(n))
	}
	return be.AppendUint32(append(dst, code|wide), uint32(n))
}

func appendText(dst []byte, code byte, s string) []byte {
	return append(appendSize(dst, code, len(s)), s...)
}

func appendSymbol(dst []byte, s string) []byte { return appendText(dst, codeSymbol, s) }

// appendDescriptor starts a described value. d is below 256.
func appendDescriptor(dst []byte, d Descriptor) []byte {
	return append(dst, codeDescribed, codeSmallUlong, byte(d))
}

// openCompound starts a list, map or array in the short encoding; at is for closeCompound.
func openCompound(dst []byte, code byte) (b []byte, at int) { return append(dst, code, 0, 0), len(dst) }

// closeCompound fills in the size and count, and switches to the wide encoding if necessary.
func closeCompound(dst []byte, at, count int) []byte {
	size := len(dst) - at - 3
	switch {
	case count == 0 && dst[at] == codeList:
		return append(dst[:at], codeList0)
	case size < math.MaxUint8:
		dst[at+1], dst[at+2] = byte(size+1), byte(count)
		return dst
	}
	dst = append(dst, 0, 0, 0, 0, 0, 0)
	copy(dst[at+9:], dst[at+3:])
	dst[at] |= wide
	be.PutUint32(dst[at+1:], uint32(size+4))
	be.PutUint32(dst[at+5:], uint32(count))
	return dst
}
