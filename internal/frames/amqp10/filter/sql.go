package filter

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/frames/amqp10"
)

const (
	maxSQLLength    = 4096 // bytes
	maxTokens       = 200  // also bounds the parser's recursion
	defaultPriority = 4
)

var tokenPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(strings.Join([]string{
		`(?:'[^']*')+`, `(?:"[^"]*")+`, `\[(?:[^\]]|\]\])*\]`, // strings and delimited names
		`0x[[:xdigit:]]+`, `\d+(?:\.\d+)?(?:[Ee][-+]?\d+)?`, `[[:alpha:]][\w.]*`, `[<>!]=`, `<>`, `\S`,
	}, "|"))
})

var keywords = []string{"AND", "OR", "NOT", "LIKE", "ESCAPE", "IN", "IS", "NULL"}

// SQL compiles a SQL filter expression. A message matches if the result is true, not unknown.
func SQL(source string) (Predicate, error) {
	if len(source) > maxSQLLength || !utf8.ValidString(source) {
		return nil, fmt.Errorf("the expression must be UTF-8 text of at most %d bytes", maxSQLLength)
	}
	p := parser{tokens: tokenPattern().FindAllString(source, maxTokens+1)}
	if len(p.tokens) > maxTokens {
		return nil, fmt.Errorf("the expression has more than %d tokens", maxTokens)
	}
	e := p.disjunction()
	if len(p.tokens) > 0 {
		p.fail("an operator", p.next())
	}
	if p.err != nil {
		return nil, p.err
	}
	return func(m *amqp10.Message) bool { return e(m) == yes }, nil
}

// parser is a recursive-descent parser. After an error it has no tokens left, so it unwinds.
type parser struct {
	tokens []string
	err    error
}

func (p *parser) fail(expected, found string) expression {
	if p.tokens = nil; found == "" {
		found = "the end"
	}
	if p.err == nil {
		p.err = fmt.Errorf("expected %s but found %s", expected, found)
	}
	return nil
}

// next returns "" at the end.
func (p *parser) next() (token string) {
	if len(p.tokens) > 0 {
		token, p.tokens = p.tokens[0], p.tokens[1:]
	}
	return token
}

// accept consumes and returns the next token if it is one of the choices, and otherwise returns "".
func (p *parser) accept(choices ...string) string {
	if len(p.tokens) > 0 && slices.Contains(choices, strings.ToUpper(p.tokens[0])) {
		return strings.ToUpper(p.next())
	}
	return ""
}

func (p *parser) expect(token string) {
	if p.accept(token) == "" {
		p.fail(token, p.next())
	}
}

type operation func(op string, a, b value) value

func apply(f operation, op string, a, b expression) expression {
	return func(m *amqp10.Message) value { return f(op, a(m), b(m)) }
}

func constant(v value) expression { return func(*amqp10.Message) value { return v } }

func negateIf(negated bool, e expression) expression {
	if !negated {
		return e
	}
	return func(m *amqp10.Message) value { return not(e(m)) }
}

// chain parses left-associative operators of one precedence.
func (p *parser) chain(operand func() expression, f operation, ops ...string) expression {
	e := operand()
	for op := p.accept(ops...); op != ""; op = p.accept(ops...) {
		e = apply(f, op, e, operand())
	}
	return e
}

func (p *parser) disjunction() expression { return p.chain(p.conjunction, logic, "OR") }
func (p *parser) conjunction() expression { return p.chain(p.condition, logic, "AND") }
func (p *parser) sum() expression         { return p.chain(p.product, arithmetic, "+", "-") }
func (p *parser) product() expression     { return p.chain(p.operand, arithmetic, "*", "/", "%") }

func (p *parser) condition() expression {
	if p.accept("NOT") != "" {
		return negateIf(true, p.condition())
	}
	left := p.sum()
	if op := p.accept("=", "<>", "!=", "<", "<=", ">", ">="); op != "" {
		return apply(compare, op, left, p.sum())
	}
	is, negated := p.accept("IS") != "", p.accept("NOT") != ""
	switch {
	case is:
		p.expect("NULL")
		return negateIf(negated, func(m *amqp10.Message) value { return boolValue(left(m).kind == unknown) })
	case p.accept("LIKE") != "":
		return negateIf(negated, p.like(left))
	case p.accept("IN") != "":
		return negateIf(negated, p.in(left))
	case negated:
		return p.fail("LIKE or IN", p.next())
	}
	return left
}

func (p *parser) in(left expression) expression {
	p.expect("(")
	choices := []expression{p.sum()}
	for p.accept(",") != "" {
		choices = append(choices, p.sum())
	}
	p.expect(")")
	return func(m *amqp10.Message) value {
		v := left(m)
		if v.kind == unknown {
			return v
		}
		return boolValue(slices.ContainsFunc(choices, func(c expression) bool { return compare("=", v, c(m)) == yes }))
	}
}

func (p *parser) like(left expression) expression {
	pattern, escape := p.unquote(p.next()), ""
	if p.accept("ESCAPE") != "" {
		token := p.next()
		if escape = p.unquote(token); utf8.RuneCountInString(escape) != 1 {
			return p.fail("one escape character", token)
		}
	}
	var source strings.Builder
	escaped := false
	for c := range strings.SplitSeq(pattern, "") {
		switch {
		case !escaped && c == escape:
			escaped = true
		case !escaped && c == "%":
			source.WriteString(".*")
		case !escaped && c == "_":
			source.WriteString(".")
		default:
			source.WriteString(regexp.QuoteMeta(c))
			escaped = false
		}
	}
	re, err := regexp.Compile("(?s)^" + source.String() + "$")
	if err != nil || escaped {
		return p.fail("a complete pattern", pattern)
	}
	return func(m *amqp10.Message) value {
		if v := left(m); v.kind == text {
			return boolValue(re.MatchString(v.text))
		}
		return value{}
	}
}

func isQuoted(token string) bool { return len(token) >= 2 && (token[0] == '\'' || token[0] == '"') }

func (p *parser) unquote(token string) string {
	if !isQuoted(token) {
		p.fail("a string", token)
		return ""
	}
	quote := token[:1]
	return strings.ReplaceAll(token[1:len(token)-1], quote+quote, quote)
}

func (p *parser) operand() expression {
	switch token := p.accept("+", "-", "(", "TRUE", "FALSE", "UTC"); token {
	case "+", "-":
		return apply(arithmetic, token, constant(intValue(0)), p.operand())
	case "(":
		e := p.disjunction()
		p.expect(")")
		return e
	case "TRUE", "FALSE":
		return constant(boolValue(token == "TRUE"))
	case "UTC":
		p.expect("(")
		p.expect(")")
		return func(*amqp10.Message) value { return intValue(time.Now().UnixMilli()) }
	}
	token := p.next()
	switch upper := strings.ToUpper(token); {
	case token == "" || slices.Contains(keywords, upper):
	case isQuoted(token):
		return constant(textValue(p.unquote(token)))
	case token[0] == '[' && len(token) > 1:
		return applicationProperty(strings.NewReplacer("[[", "[", "]]", "]").Replace(token[1 : len(token)-1]))
	case upper[0] >= 'A' && upper[0] <= 'Z':
		return p.field(token)
	case strings.HasPrefix(token, "0x"):
		if b, err := hex.DecodeString(token[2:]); err == nil {
			return constant(textValue(string(b)))
		}
	default:
		if n, err := strconv.ParseInt(token, 10, 64); err == nil {
			return constant(intValue(n))
		}
		if f, err := strconv.ParseFloat(token, 64); err == nil {
			return constant(floatValue(f))
		}
	}
	return p.fail("a value", token)
}

func (p *parser) field(token string) expression {
	switch section, name, qualified := strings.Cut(token, "."); {
	case !qualified:
		return applicationProperty(token)
	case section == "a" || section == "application_properties":
		return applicationProperty(name)
	case section == "p" || section == "properties":
		if e := property(strings.ReplaceAll(name, "_", "-")); e != nil {
			return e
		}
	case token == "h.priority" || token == "header.priority":
		return func(m *amqp10.Message) value {
			if !m.HasPriority {
				return intValue(defaultPriority)
			}
			return intValue(int64(m.Priority))
		}
	}
	return p.fail("a property, an application property or header.priority", token)
}
