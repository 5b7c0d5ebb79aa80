package rabbitconf

import (
	"fmt"
	"regexp"
	"slices"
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
	application   = regexp.MustCompile(`(?:^|\s)-(rabbit\w*|ssl)\s`)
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

// parseErlang reads rabbitmq.config or advanced.config.
func parseErlang(file, text string) (entries []entry, err error) {
	apps, err := parseList(file, text)
	if err != nil {
		return nil, err
	}
	for _, app := range apps {
		if !app.isPair() || app.items[1].kind != '[' {
			return nil, fmt.Errorf("%s: expected {application, [settings]}", app.place)
		}
		for _, s := range app.items[1].items {
			if !s.isPair() {
				return nil, fmt.Errorf("%s: expected {key, value}", s.place)
			}
			entries = append(entries, flatten(confKey(app.items[0].text, s.items[0].text), s.items[1])...)
		}
	}
	return entries, nil
}

// parseArguments reads the "-rabbit key value" groups among the arguments of the Erlang VM.
func parseArguments(name, text string) (entries []entry, err error) {
	for _, m := range application.FindAllStringSubmatchIndex(text, -1) {
		p := erlangParser{name: name, rest: text[m[1]:]}
		for p.advance(0); p.rest != "" && p.rest[0] != '-' && p.rest[0] != '+'; {
			key, value := p.term(0), p.term(0)
			if p.err != nil {
				return nil, p.err
			}
			entries = append(entries, flatten(confKey(text[m[2]:m[3]], key.text), value)...)
		}
	}
	return entries, nil
}

// confKey returns the rabbitmq.conf name of an application's parameter.
func confKey(app, key string) string {
	switch key {
	case "tcp_listeners", "ssl_listeners":
		key = "listeners." + key[:3]
	case "tcp_config", "ssl_config":
		key = key[:3]
	}
	if app == "rabbit" {
		return key
	}
	return strings.TrimPrefix(app, "rabbitmq_") + "." + key
}

// flatten converts a term to the entries that rabbitmq.conf would have for it.
func flatten(key string, t term) (entries []entry) {
	add := func(suffix, value string) { entries = append(entries, entry{key + suffix, value, t.place}) }
	switch {
	case slices.Contains(termKeys, key):
		add("", t.source)
	case key == "vm_memory_high_watermark" && t.kind == 0:
		add(".relative", t.text)
	case key == "disk_free_limit" && t.kind == 0:
		add(".absolute", t.text)
	case t.kind == 0:
		add("", t.text)
	case t.isPair() && t.items[0].text == "encrypted":
		add("", "encrypted:")
	case t.isPair():
		return flatten(key+"."+strings.TrimPrefix(t.items[0].text, "mem_"), t.items[1])
	case key == "default_permissions" && len(t.items) == 3:
		for i, right := range []string{".configure", ".write", ".read"} {
			add(right, t.items[i].text)
		}
	case key == "loopback_users" || key == "default_user_tags":
		add("", "none")
		for _, item := range t.items {
			add("."+item.text, "true")
		}
	case key == "listeners.tcp" || key == "listeners.ssl":
		add("", "none")
		for i, item := range t.items {
			if len(item.items) >= 2 && item.items[0].kind == 0 {
				item.text = item.items[0].text + ":" + item.items[1].text
			}
			add("."+strconv.Itoa(i+1), item.text)
		}
	default:
		for i, item := range t.items {
			if item.isPair() {
				entries = append(entries, flatten(key, item)...)
			} else {
				entries = append(entries, flatten(key+"."+strconv.Itoa(i+1), item)...)
			}
		}
	}
	return entries
}
