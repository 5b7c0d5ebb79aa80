package rabbitconf

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// term is an Erlang term. Atoms, numbers, strings and binaries are all scalars.
type term struct {
	kind   byte // '[' list, '{' tuple, '#' map, 0 scalar
	text   string
	items  []term
	place  string
	source string // the term as written, with any space and comments after it
}

func (t term) isPair() bool { return t.kind == '{' && len(t.items) == 2 && t.items[0].kind == 0 }

const maxDepth = 32

var (
	blank         = regexp.MustCompile(`^(?:\s|%.*)*`)
	stringLiteral = regexp.MustCompile(`(?s)^"((?:\\.|[^"\\])*)"`)
	atomOrNumber  = regexp.MustCompile(`^(?:'((?:\\.|[^'\\])*)'|(-?[\w@]+(?:\.\d+)?))`)
	escape        = regexp.MustCompile(`(?s)\\.`)
)

// erlangParser stops at its first error.
type erlangParser struct {
	name, rest string
	line       int // 0 in an environment variable
	err        error
}

func (p *erlangParser) place() string {
	if p.line == 0 {
		return p.name
	}
	return p.name + ":" + strconv.Itoa(p.line)
}

func (p *erlangParser) fail(expected string) {
	if p.err == nil {
		p.err = fmt.Errorf("%s: cannot read Erlang term: expected %s; "+
			"correct it or move the settings to rabbitmq.conf", p.place(), expected)
	}
}

// advance skips n bytes and any space and comments after them.
func (p *erlangParser) advance(n int) {
	n += len(blank.FindString(p.rest[n:]))
	if p.line > 0 {
		p.line += strings.Count(p.rest[:n], "\n")
	}
	p.rest = p.rest[n:]
}

func (p *erlangParser) accept(token string) bool {
	ok := strings.HasPrefix(p.rest, token)
	if ok {
		p.advance(len(token))
	}
	return ok
}

func (p *erlangParser) term(depth int) term {
	start := p.rest
	t := p.value(depth)
	t.source = start[:len(start)-len(p.rest)]
	return t
}

func (p *erlangParser) value(depth int) term {
	t := term{place: p.place()}
	if depth > maxDepth {
		p.fail("less nesting")
		return t
	}
	for _, brackets := range [][2]string{{"[", "]"}, {"{", "}"}, {"#{", "}"}} {
		if !p.accept(brackets[0]) {
			continue
		}
		t.kind = brackets[0][0]
		for p.err == nil && !p.accept(brackets[1]) {
			if len(t.items) > 0 && !p.accept(",") {
				p.fail("a comma or " + brackets[1])
			}
			item := p.term(depth + 1)
			if t.kind == '#' && p.accept("=>") {
				item = term{kind: '{', items: []term{item, p.term(depth + 1)}, place: item.place}
			}
			t.items = append(t.items, item)
		}
		return t
	}
	switch {
	case p.accept("<<"):
		for more := true; more; more = p.accept(",") {
			t.text += p.strings()
			p.accept("/utf8")
		}
		if !p.accept(">>") {
			p.fail("a string followed by >>")
		}
	case strings.HasPrefix(p.rest, `"`):
		t.text = p.strings()
	default:
		t.text = p.token(atomOrNumber)
	}
	return t
}

// strings joins adjacent string literals.
func (p *erlangParser) strings() (text string) {
	for p.err == nil && strings.HasPrefix(p.rest, `"`) {
		text += p.token(stringLiteral)
	}
	return text
}

// token consumes a match of form and returns its groups, without escapes.
func (p *erlangParser) token(form *regexp.Regexp) string {
	m := form.FindStringSubmatch(p.rest)
	if m == nil {
		p.fail("a value")
		return ""
	}
	text := escape.ReplaceAllStringFunc(strings.Join(m[1:], ""), func(s string) string {
		if i := strings.Index("nrts", s[1:]); i >= 0 {
			return "\n\r\t "[i : i+1]
		}
		if strings.ContainsAny(s, "01234567bdefvx^") {
			p.fail("a string without control character escapes")
		}
		return s[1:]
	})
	p.advance(len(m[0]))
	return text
}

// parseList reads a file that holds one list, followed by a period.
func parseList(file, text string) ([]term, error) {
	p := erlangParser{name: file, rest: normalize(text), line: 1}
	if p.advance(0); p.rest == "" {
		return nil, nil
	}
	t := p.term(0)
	if t.kind != '[' || !p.accept(".") || p.rest != "" {
		p.fail("one list followed by a period")
	}
	return t.items, p.err
}
