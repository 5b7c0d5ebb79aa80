package route

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

// selector is a node of a JMS message selector, which an x-jms-topic exchange applies to headers.
type selector struct {
	op       string // empty for a literal
	value    scalar
	operands []selector
}

// scalar is a value of a selector. The zero value is SQL's NULL, or unknown.
type scalar struct {
	kind    table.Kind // Bool, Int64, Float64 or String
	integer int64      // also of a boolean
	float   float64    // also of an integer
	text    string
}

var scalarTrue, scalarFalse = scalar{kind: table.Bool, integer: 1}, scalar{kind: table.Bool}

func boolScalar(b bool) scalar {
	if b {
		return scalarTrue
	}
	return scalarFalse
}

func intScalar(n int64) scalar { return scalar{kind: table.Int64, integer: n, float: float64(n)} }

func (v scalar) isNumber() bool { return v.kind == table.Int64 || v.kind == table.Float64 }

func scalarOf(v table.Value) scalar {
	switch v.Kind {
	case table.Bool:
		return boolScalar(v.Num != 0)
	case table.String:
		return scalar{kind: table.String, text: v.Str}
	case table.Float32, table.Float64:
		f, _ := v.AsFloat()
		return scalar{kind: table.Float64, float: f}
	}
	if n, ok := v.AsInt(); ok {
		return intScalar(n)
	}
	return scalar{}
}

// evaluate uses three-valued logic.
func (s *selector) evaluate(headers table.Table) scalar {
	if s.op == "" {
		return s.value
	}
	a := s.operands[0].evaluate(headers)
	switch s.op {
	case "ident":
		v, _ := headers.Get(a.text)
		return scalarOf(v)
	case "is_null":
		return boolScalar(a == scalar{})
	case "not":
		return not(a)
	case "and":
		return and(a, s.operands[1].evaluate(headers))
	case "or":
		return not(and(not(a), not(s.operands[1].evaluate(headers))))
	}
	if a == (scalar{}) {
		return a
	}
	b := s.operands[1].evaluate(headers)
	switch s.op {
	case "in":
		return boolScalar(slices.ContainsFunc(s.operands[1:], func(choice selector) bool { return choice.value == a }))
	case "like":
		return boolScalar(a.kind == table.String && like(a.text, b.text, s.operands[2].value.text))
	case "between":
		return and(compare(">=", a, b), compare("<=", a, s.operands[2].evaluate(headers)))
	case "+", "-", "*", "/":
		return calculate(s.op, a, b)
	}
	return compare(s.op, a, b)
}

func not(a scalar) scalar {
	if a.kind != table.Bool {
		return scalar{}
	}
	return boolScalar(a == scalarFalse)
}

func and(a, b scalar) scalar {
	switch {
	case a == scalarFalse || b == scalarFalse:
		return scalarFalse
	case a == scalarTrue && b == scalarTrue:
		return scalarTrue
	}
	return scalar{}
}

func compare(op string, a, b scalar) scalar {
	var order int
	switch {
	case b == scalar{}:
		return b
	case a.kind == b.kind && a.kind != table.Float64:
		order = cmp.Or(cmp.Compare(a.integer, b.integer), strings.Compare(a.text, b.text))
	case a.isNumber() && b.isNumber():
		order = cmp.Compare(a.float, b.float)
	default: // values of different types are unequal and have no order
		return boolScalar(op == "<>")
	}
	return boolScalar(strings.IndexByte(op, "<=>"[order+1]) >= 0)
}

// calculate divides integers without truncation, as RabbitMQ does.
func calculate(op string, a, b scalar) scalar {
	if !a.isNumber() || !b.isNumber() || op == "/" && b.float == 0 {
		return scalar{}
	}
	if a.kind == table.Int64 && b.kind == table.Int64 && op != "/" {
		return intScalar(apply(op, a.integer, b.integer))
	}
	return scalar{kind: table.Float64, float: apply(op, a.float, b.float)}
}

func apply[T int64 | float64](op string, a, b T) T {
	switch op {
	case "+":
		return a + b
	case "-":
		return a - b
	case "*":
		return a * b
	}
	return a / b
}

// like matches SQL's LIKE. After a mismatch, only the last "%" takes another character.
func like(text, pattern, escape string) bool {
	var retryText, retryPattern string
	for {
		rest, escaped := strings.CutPrefix(pattern, escape)
		escaped = escaped && escape != ""
		want, wantSize := utf8.DecodeRuneInString(rest)
		have, haveSize := utf8.DecodeRuneInString(text)
		switch {
		case want == '%' && !escaped:
			pattern = rest[wantSize:]
			retryText, retryPattern = text, pattern
		case text == "":
			return pattern == ""
		case rest != "" && (want == have || want == '_' && !escaped):
			text, pattern = text[haveSize:], rest[wantSize:]
		case retryText == "":
			return false
		default:
			_, size := utf8.DecodeRuneInString(retryText)
			retryText = retryText[size:]
			text, pattern = retryText, retryPattern
		}
	}
}
