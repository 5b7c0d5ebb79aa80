package rabbitconf

import (
	"errors"
	"strings"
)

// Kind is the type of a Term.
type Kind uint8

// The kinds. Numbers are atoms.
const (
	Atom Kind = iota
	String
	Binary
	List
	Tuple
	Map
)

// Term is an Erlang term, such as an LDAP query.
type Term struct {
	Kind  Kind
	Text  string
	Items []Term
}

// IsText reports whether t is a string or a binary.
func (t Term) IsText() bool { return t.Kind == String || t.Kind == Binary }

// ParseTerm reads one term, which a period may follow. Errors never quote the text.
func ParseTerm(text string) (Term, error) {
	p := erlangParser{rest: normalize(text)}
	p.advance(0)
	t := p.term(0)
	p.accept(".")
	if p.err != nil || p.rest != "" {
		return Term{}, errors.New("not a valid Erlang term; check its brackets, commas and quotes, and double each backslash")
	}
	return t.export(), nil
}

func (t term) export() Term {
	out := Term{Kind: map[byte]Kind{'[': List, '{': Tuple, '#': Map}[t.kind], Text: t.text}
	if strings.HasPrefix(t.source, `"`) {
		out.Kind = String
	} else if strings.HasPrefix(t.source, "<<") {
		out.Kind = Binary
	}
	for _, item := range t.items {
		out.Items = append(out.Items, item.export())
	}
	return out
}
