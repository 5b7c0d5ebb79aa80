package route

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"github.com/firemq/firemq/frames/table"
)

// RabbitMQ's JMS client compiles a selector to an Erlang term, which it sends in this argument:
// "size > 5" becomes {'>',{'ident',<<"size">>},5} and a final dot.
const selectorArgument = "rjms_erlang_selector"

const (
	maxSelectorTokens = 2048 // without commas; also bounds the recursion
	maxLikePattern    = 1024 // bytes; a match takes up to this many steps per byte of the header
	selectorBytes     = int(unsafe.Sizeof(selector{}))
)

var selectorToken = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?s)<<"(?:[^"\\]|\\.)*">>|'[^']*'|[-+.\w]+|[^\s,]`)
})

var selectorUnescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`)

// operandCounts omits "in", which takes a value and at least one choice.
var operandCounts = map[string]int{
	"ident": 1, "is_null": 1, "not": 1, "like": 3, "between": 3,
	"and": 2, "or": 2, "=": 2, "<>": 2, "<": 2, "<=": 2, ">": 2, ">=": 2, "+": 2, "-": 2, "*": 2, "/": 2,
}

var negatedOperators = map[string]string{"not_null": "is_null", "not_in": "in", "not_like": "like", "not_between": "between"}

// newSelectorRule reads the arguments of a binding from an x-jms-topic exchange.
func newSelectorRule(args table.Table) (*rule, error) {
	source, _ := args.Get(selectorArgument)
	p := selectorParser{tokens: selectorToken().FindAllString(strings.TrimSuffix(source.Str, "."), maxSelectorTokens+1)}
	if len(p.tokens) > maxSelectorTokens {
		return nil, &ArgumentError{"cannot parse selector: it has more than " + strconv.Itoa(maxSelectorTokens) + " tokens"}
	}
	s, ok := p.term()
	if !ok || len(p.tokens) > 0 {
		return nil, &ArgumentError{"cannot parse selector: " + selectorArgument + " must be a selector as RabbitMQ's JMS client compiles it"}
	}
	return &rule{selector: &s, terms: p.terms}, nil
}

type selectorParser struct {
	tokens []string
	terms  int
}

// next returns "" at the end.
func (p *selectorParser) next() (token string) {
	if len(p.tokens) > 0 {
		token, p.tokens = p.tokens[0], p.tokens[1:]
	}
	return token
}

func (p *selectorParser) term() (s selector, ok bool) {
	p.terms++
	token := p.next()
	switch atom := strings.Trim(token, "'"); {
	case token == "{":
		return p.operation()
	case strings.HasPrefix(token, `<<"`):
		s.value = scalar{kind: table.String, text: selectorUnescaper.Replace(token[3 : len(token)-3])}
	case atom == "true" || atom == "false":
		s.value = boolScalar(atom == "true")
	case atom != "no_escape":
		if n, err := strconv.ParseInt(token, 10, 64); err == nil {
			return selector{value: intScalar(n)}, true
		}
		f, err := strconv.ParseFloat(token, 64)
		return selector{value: scalar{kind: table.Float64, float: f}}, err == nil
	}
	return s, true
}

// list parses terms up to the token end. The elements of an inner list become its own.
func (p *selectorParser) list(end string) (all []selector, ok bool) {
	for len(p.tokens) > 0 {
		more := make([]selector, 1)
		switch p.tokens[0] {
		case end:
			p.next()
			return all, true
		case "[":
			p.next()
			more, ok = p.list("]")
		default:
			more[0], ok = p.term()
		}
		if !ok {
			break
		}
		all = append(all, more...)
	}
	return nil, false
}

func (p *selectorParser) operation() (s selector, ok bool) {
	name := strings.Trim(p.next(), "'")
	s.operands, ok = p.list("}")
	positive, negated := negatedOperators[name]
	s.op = name
	if negated {
		s.op = positive
	}
	if (s.op == "+" || s.op == "-") && len(s.operands) == 1 {
		s.operands = slices.Insert(s.operands, 0, selector{value: intScalar(0)})
	}
	count, known := operandCounts[s.op]
	ok = ok && (known && len(s.operands) == count || s.op == "in" && len(s.operands) > 1)
	if ok && s.op == "like" {
		ok = s.operands[1].op == "" && len(s.operands[1].value.text) <= maxLikePattern
	}
	if negated {
		s = selector{op: "not", operands: []selector{s}}
	}
	return s, ok
}
