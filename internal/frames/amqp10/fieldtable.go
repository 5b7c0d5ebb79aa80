package amqp10

import (
	"encoding/hex"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

var fieldKinds = [TypeDescribed + 1]table.Kind{
	TypeUbyte: table.Uint8, TypeUshort: table.Uint16, TypeUint: table.Uint32, TypeUlong: table.Int64,
	TypeByte: table.Int8, TypeShort: table.Int16, TypeInt: table.Int32, TypeLong: table.Int64,
}

// Field converts the value for a field table. Strings alias the value.
func (v Value) Field() table.Value { return v.field(0) }

func (v Value) field(depth int) table.Value {
	v = v.Bare()
	t := v.Type()
	if t >= TypeList && depth >= table.MaxDepth {
		return table.VoidValue()
	}
	switch t {
	case TypeNull, TypeInvalid:
		return table.VoidValue()
	case TypeBool:
		b, _ := v.Bool()
		return table.BoolValue(b)
	case TypeFloat:
		return table.Value{Kind: table.Float32, Num: bigEndian(v.Data())}
	case TypeDouble:
		return table.Value{Kind: table.Float64, Num: bigEndian(v.Data())}
	case TypeTimestamp:
		ms, _ := v.Int()
		return table.TimeValue(max(ms, 0) / 1000)
	case TypeChar:
		return table.StringValue(string(rune(bigEndian(v.Data()))))
	case TypeUUID:
		return table.StringValue(uuidURN(v.Data()))
	case TypeString, TypeSymbol:
		return table.StringValue(alias(v.Data()))
	case TypeBinary, TypeDecimal:
		// Some clients send text as a binary, and RabbitMQ delivers it as a string.
		if t == TypeBinary && utf8.Valid(v.Data()) {
			return table.StringValue(alias(v.Data()))
		}
		return table.Value{Kind: table.Bytes, Str: alias(v.Data())}
	case TypeList, TypeArray:
		return v.arrayField(depth + 1)
	case TypeMap:
		return v.tableField(depth + 1)
	}
	n, _ := v.Int()
	return table.Value{Kind: fieldKinds[t], Num: uint64(n)}
}

func (v Value) arrayField(depth int) table.Value {
	var list []table.Value
	for e := range v.Elements() {
		list = append(list, e.field(depth))
	}
	return table.ArrayValue(list...)
}

func (v Value) tableField(depth int) table.Value {
	var t table.Table
	for key, value := range v.Entries().All {
		if name, ok := shortText(key); ok {
			t = append(t, table.Field{Name: name, Value: value.field(depth)})
		}
	}
	return table.TableValue(t)
}

// shortText returns text that fits an AMQP 0-9-1 short string.
func shortText(v Value) (string, bool) {
	if s, ok := v.Text(); ok && len(s) <= table.MaxName && utf8.ValidString(s) {
		return s, true
	}
	return "", false
}

// AppendField encodes the value of a table field. Nested tables get symbols as keys.
func AppendField(dst []byte, v *table.Value) []byte {
	switch v.Kind {
	case table.Bool:
		return appendBool(dst, v.Num != 0)
	case table.Int8:
		return append(dst, codeByte, byte(v.Num))
	case table.Uint8:
		return append(dst, codeUbyte, byte(v.Num))
	case table.Int16:
		return be.AppendUint16(append(dst, codeShort), uint16(v.Num))
	case table.Uint16:
		return be.AppendUint16(append(dst, codeUshort), uint16(v.Num))
	case table.Int32:
		return be.AppendUint32(append(dst, codeInt), uint32(v.Num))
	case table.Uint32:
		return appendUint(dst, uint32(v.Num))
	case table.Int64, table.Long:
		return appendLong(dst, int64(v.Num))
	case table.Float32:
		return be.AppendUint32(append(dst, codeFloat), uint32(v.Num))
	case table.Float64:
		return be.AppendUint64(append(dst, codeDouble), v.Num)
	case table.Decimal: // few clients decode AMQP 1.0 decimals
		return Append(dst, float64(v.Num)/math.Pow10(int(v.Scale)))
	case table.Time:
		return appendTimestamp(dst, milliseconds(v.Num))
	case table.String:
		return appendString(dst, v.Str)
	case table.Bytes:
		return appendText(dst, codeBinary, v.Str)
	case table.Array:
		dst, at := openCompound(dst, codeList)
		for i := range v.List {
			dst = AppendField(dst, &v.List[i])
		}
		return closeCompound(dst, at, len(v.List))
	case table.Nested:
		dst, at := openCompound(dst, codeMap)
		for i := range v.Table {
			dst = AppendField(appendSymbol(dst, validText(v.Table[i].Name)), &v.Table[i].Value)
		}
		return closeCompound(dst, at, 2*len(v.Table))
	}
	return append(dst, codeNull)
}

// convertsExactly reports whether Field restores a scalar that AppendField wrote.
func convertsExactly(v *table.Value) bool {
	switch v.Kind {
	case table.Decimal, table.Array, table.Nested:
		return false
	case table.Time:
		return v.Num <= maxSeconds
	case table.String:
		return utf8.ValidString(v.Str)
	case table.Bytes:
		return !utf8.ValidString(v.Str)
	}
	return true
}

const maxSeconds = math.MaxInt64 / 1000

func milliseconds(seconds uint64) int64 { return int64(min(seconds, maxSeconds)) * 1000 }

// appendString writes a string, or a binary if s is not UTF-8, which clients would fail to decode.
func appendString(dst []byte, s string) []byte {
	if !utf8.ValidString(s) {
		return appendText(dst, codeBinary, s)
	}
	return appendText(dst, codeString, s)
}

// validText is for text that cannot be sent as a binary.
func validText(s string) string { return strings.ToValidUTF8(s, "?") }

const uuidPrefix = "urn:uuid:"

func uuidURN(id []byte) string {
	h := hex.EncodeToString(id)
	return uuidPrefix + h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// appendIdentifier writes a message ID or a correlation ID. Only the form that uuidURN produces
// becomes a UUID, so that a reply carries the same text as its request.
func appendIdentifier(dst []byte, s string) []byte {
	h, ok := strings.CutPrefix(s, uuidPrefix)
	if !ok || len(h) != 36 {
		return appendString(dst, s)
	}
	id, err := hex.DecodeString(strings.ReplaceAll(h, "-", ""))
	if err != nil || len(id) != 16 || uuidURN(id) != s {
		return appendString(dst, s)
	}
	return append(append(dst, codeUUID), id...)
}
