package ldapauth

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/server/internal/rabbitconf"
)

// Query is a compiled condition. The zero value always holds.
type Query struct {
	eval condition
	// Nested reports whether the query needs Options.GroupBase.
	Nested bool
}

// Tag is given to the users for which its query holds.
type Tag struct {
	Name  string
	Query Query
}

type (
	term      = rabbitconf.Term
	condition func(*evaluation) (bool, error)
	operand   func(*evaluation) ([]string, error)
)

func (q Query) holds(e *evaluation) (bool, error) {
	if q.eval == nil {
		return true, nil
	}
	holds, err := q.eval(e)
	if err == errUndefined {
		return false, nil
	}
	return holds, err
}

// ParseQuery compiles a query such as {in_group, "cn=${vhost},ou=groups,dc=example,dc=com"}.
func ParseQuery(text string) (Query, error) {
	if text == "" {
		return Query{}, nil
	}
	t, err := rabbitconf.ParseTerm(text)
	if err != nil {
		return Query{}, err
	}
	return compile(t)
}

// ParseTags compiles a list of {Tag, Query}.
func ParseTags(text string) (tags []Tag, _ error) {
	if text == "" {
		return nil, nil
	}
	list, err := rabbitconf.ParseTerm(text)
	if err != nil {
		return nil, err
	}
	invalid := errors.New("expected a list such as [{administrator, {constant, false}}]")
	if list.Kind != rabbitconf.List {
		return nil, invalid
	}
	for _, t := range list.Items {
		if t.Kind != rabbitconf.Tuple || len(t.Items) != 2 || t.Items[0].Kind != rabbitconf.Atom {
			return nil, invalid
		}
		q, err := compile(t.Items[1])
		if err != nil {
			return nil, fmt.Errorf("tag %s: %w", t.Items[0].Text, err)
		}
		tags = append(tags, Tag{t.Items[0].Text, q})
	}
	return tags, nil
}

var attributeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.;_-]*$`)

// CheckAttribute refuses a name that cannot stand in a filter.
func CheckAttribute(name string) error {
	if !attributeName.MatchString(name) {
		return fmt.Errorf("%q is not the name of an attribute", name)
	}
	return nil
}

// compiler keeps the first error. What it returns after one must not be evaluated.
type compiler struct {
	nested bool
	err    error
}

func compile(t term) (Query, error) {
	c := new(compiler)
	eval := c.condition(t)
	return Query{eval, c.nested}, c.err
}

func (c *compiler) check(err error) {
	if c.err == nil {
		c.err = err
	}
}

func (c *compiler) fail(format string, args ...any) { c.check(fmt.Errorf(format, args...)) }

// call splits {name, args...}.
func call(t term) (name string, args []term) {
	if t.Kind != rabbitconf.Tuple || len(t.Items) == 0 || t.Items[0].Kind != rabbitconf.Atom {
		return "", nil
	}
	return t.Items[0].Text, t.Items[1:]
}

func (c *compiler) condition(t term) condition {
	switch name, args := call(t); {
	case name == "constant" && len(args) == 1 && args[0].Kind == rabbitconf.Atom && (args[0].Text == "true" || args[0].Text == "false"):
		return func(*evaluation) (bool, error) { return args[0].Text == "true", nil }
	case name == "exists" && len(args) == 1:
		dn := c.text(args[0])
		return func(e *evaluation) (bool, error) { return e.matchesEntry(dn, anyEntry) }
	case name == "in_group" && (len(args) == 1 || len(args) == 2):
		dn, member := c.text(args[0]), c.memberAttribute(args)
		return func(e *evaluation) (bool, error) {
			return e.matchesEntry(dn, equalityFilter(member, e.vars["user_dn"]))
		}
	case name == "in_group_nested" && len(args) >= 1 && len(args) <= 3:
		c.nested = true
		dn, member, scope := c.text(args[0]), c.memberAttribute(args), c.scope(args)
		return func(e *evaluation) (bool, error) { return e.inNestedGroup(dn, member, scope) }
	case name == "not" && len(args) == 1:
		inner := c.condition(args[0])
		return func(e *evaluation) (bool, error) {
			holds, err := inner(e)
			return !holds && err == nil, err
		}
	case (name == "and" || name == "or") && len(args) == 1 && args[0].Kind == rabbitconf.List:
		return c.junction(name == "or", args[0].Items)
	case name == "for" && len(args) == 1 && args[0].Kind == rabbitconf.List:
		return c.cases(args[0].Items)
	case name == "equals" && len(args) == 2:
		return compare(c.operand(args[0], false), c.operand(args[1], false), equalValues)
	case name == "match" && len(args) == 2:
		return compare(c.operand(args[0], false), c.operand(args[1], true), matchValues)
	default:
		c.fail("invalid query {%s, ...}: expected constant, exists, in_group, in_group_nested, for, equals, match, 'not', 'and' or 'or' with its arguments", name)
		return nil
	}
}

func (c *compiler) text(t term) string {
	if !t.IsText() {
		c.fail("expected a string in double quotes")
	}
	return t.Text
}

func (c *compiler) attribute(t term) string {
	c.check(CheckAttribute(c.text(t)))
	return t.Text
}

func (c *compiler) memberAttribute(args []term) string {
	if len(args) < 2 {
		return "member"
	}
	return c.attribute(args[1])
}

func (c *compiler) scope(args []term) int {
	if len(args) < 3 {
		return ldap.ScopeWholeSubtree
	}
	switch args[2].Text {
	case "subtree":
	case "single_level", "singlelevel", "one_level", "onelevel":
		return ldap.ScopeSingleLevel
	default:
		c.fail("the scope of in_group_nested must be subtree or single_level")
	}
	return ldap.ScopeWholeSubtree
}

// junction compiles "or", or else "and".
func (c *compiler) junction(or bool, terms []term) condition {
	var parts []condition
	for _, t := range terms {
		parts = append(parts, c.condition(t))
	}
	return func(e *evaluation) (holds bool, err error) {
		holds = !or
		var unknown error // of a part that might have held
		for _, part := range parts {
			holds, err = part(e)
			switch {
			case holds == or:
				return holds, err
			case err == nil || err == errUndefined:
			case err == errOffline:
				return false, err
			case errors.Is(err, errIncomplete):
				unknown = cmp.Or(unknown, err)
			case isConnectionError(err):
				return false, err
			default: // the server failed this search, so the whole query must not count as a refusal
				unknown = err
			}
		}
		return holds, cmp.Or(unknown, err)
	}
}

// cases compiles the {Variable, Value, Query} clauses of "for". The first that matches decides.
func (c *compiler) cases(clauses []term) condition {
	var bodies []condition
	for _, t := range clauses {
		variable, args := call(t)
		if len(args) != 2 {
			c.fail("a clause of for must be {Variable, Value, Query}")
			return nil
		}
		// RabbitMQ compares the types too, so a clause with another type has never applied.
		kind, form := rabbitconf.Binary, `<<"text">>`
		switch variable {
		case "resource", "permission":
			kind, form = rabbitconf.Atom, "an atom without quotes"
		case "user_dn":
			kind, form = rabbitconf.String, `"text"`
		}
		if args[0].Kind != kind {
			c.fail("a clause of for can never match: write the value of %s as %s", variable, form)
		}
		bodies = append(bodies, c.condition(args[1]))
	}
	return func(e *evaluation) (bool, error) {
		for i, t := range clauses {
			value, known := e.vars[t.Items[0].Text]
			if !known {
				break
			}
			if value == t.Items[1].Text {
				return bodies[i](e)
			}
		}
		return false, errUndefined
	}
}

// operand compiles "text", {string, "text"} or {attribute, DN, Name}. In a regular expression, the
// values of variables match literally.
func (c *compiler) operand(t term, isRegexp bool) operand {
	switch name, args := call(t); {
	case name == "attribute" && len(args) == 2:
		dn, attribute := c.text(args[0]), c.attribute(args[1])
		return func(e *evaluation) ([]string, error) { return e.attribute(dn, attribute) }
	case name == "string" && len(args) == 1:
		t = args[0]
	}
	text := c.text(t)
	var escape func(name, value string) string
	if isRegexp {
		escape = quoteRegexp
		if _, err := pattern.Compile(placeholder.ReplaceAllString(text, "x")); err != nil {
			c.fail("invalid regular expression %q: %w", text, err)
		}
	}
	return func(e *evaluation) ([]string, error) { return []string{e.vars.fill(text, escape)}, nil }
}

// compare is false for a missing attribute, as in RabbitMQ. It is undefined for a missing entry.
func compare(left, right operand, test func(a, b []string) (bool, error)) condition {
	return func(e *evaluation) (bool, error) {
		var values [2][]string
		for i, o := range [...]operand{left, right} {
			var err error
			values[i], err = o(e)
			if err != nil || len(values[i]) == 0 {
				return false, err
			}
		}
		return test(values[0], values[1])
	}
}
