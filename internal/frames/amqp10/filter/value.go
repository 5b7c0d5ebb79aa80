package filter

import (
	"cmp"
	"math"

	"github.com/firemq/firemq/internal/frames/amqp10"
)

type kind uint8

const (
	unknown kind = iota // SQL's NULL
	boolean
	integer
	float
	text
)

// value is an operand. An integer also has its approximation in f.
type value struct {
	kind kind
	n    int64
	f    float64
	text string
}

type expression func(*amqp10.Message) value

var (
	yes = value{kind: boolean, n: 1}
	no  = value{kind: boolean}
)

func boolValue(b bool) value {
	if b {
		return yes
	}
	return no
}

func intValue(n int64) value   { return value{kind: integer, n: n, f: float64(n)} }
func textValue(s string) value { return value{kind: text, text: s} }

func floatValue(f float64) value {
	if math.IsNaN(f) {
		return value{}
	}
	return value{kind: float, f: f}
}

func (v value) isNumber() bool { return v.kind == integer || v.kind == float }

func valueOf(v amqp10.Value) value {
	if s, ok := v.Text(); ok {
		return textValue(s)
	}
	if n, ok := v.Int(); ok {
		return intValue(n)
	}
	if n, ok := v.Uint(); ok { // beyond int64; n breaks ties between equal approximations
		return value{kind: float, f: float64(n), n: int64(n)}
	}
	if f, ok := v.Float(); ok {
		return floatValue(f)
	}
	if b, ok := v.Bool(); ok {
		return boolValue(b)
	}
	if t := v.Type(); t == amqp10.TypeUUID || t == amqp10.TypeChar || t == amqp10.TypeDecimal {
		return textValue(string(v.Data()))
	}
	return value{}
}

func compare(op string, a, b value) value {
	var order int
	switch {
	case a.kind == unknown || b.kind == unknown:
		return value{}
	case a.kind == b.kind && a.kind != boolean:
		order = cmp.Or(cmp.Compare(a.f, b.f), cmp.Compare(a.n, b.n), cmp.Compare(a.text, b.text))
	case a.isNumber() && b.isNumber():
		order = cmp.Compare(a.f, b.f)
	default: // unordered
		return boolValue(op == "=" && a == b || (op == "<>" || op == "!=") && a != b)
	}
	switch op {
	case "=":
		return boolValue(order == 0)
	case "<":
		return boolValue(order < 0)
	case "<=":
		return boolValue(order <= 0)
	case ">":
		return boolValue(order > 0)
	case ">=":
		return boolValue(order >= 0)
	}
	return boolValue(order != 0)
}

func arithmetic(op string, a, b value) value {
	integers := a.kind == integer && b.kind == integer
	var n int64
	var f float64
	switch {
	case !a.isNumber() || !b.isNumber():
		return value{}
	case op == "+":
		n, f = a.n+b.n, a.f+b.f
	case op == "-":
		n, f = a.n-b.n, a.f-b.f
	case op == "*":
		n, f = a.n*b.n, a.f*b.f
	case op == "/" && b.f != 0:
		return floatValue(a.f / b.f)
	case op == "%" && integers && b.n != 0:
		return intValue(a.n % b.n)
	default:
		return value{}
	}
	if integers && math.Abs(f-float64(n)) < 1<<62 { // otherwise n has overflowed
		return intValue(n)
	}
	return floatValue(f)
}

// logic is three-valued AND and OR.
func logic(op string, a, b value) value {
	switch decisive := boolValue(op == "OR"); {
	case a == decisive || b == decisive:
		return decisive
	case a.kind == boolean && b.kind == boolean:
		return a
	}
	return value{}
}

func not(v value) value {
	if v.kind != boolean {
		return value{}
	}
	return boolValue(v == no)
}
