package ldapauth

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/broker/pattern"
)

const (
	maxGroups    = 1000  // that a search for a nested group visits
	noAttributes = "1.1" // RFC 4511, section 4.5.1.8
	anyEntry     = "(objectClass=*)"
)

var (
	// errUndefined is the result of a query on a missing entry or variable. It does not hold, and
	// neither does its negation. Unlike a failure, it lets "or" try its other queries.
	errUndefined = errors.New("the query has no result")
	// errIncomplete is the result of a query that exceeds a limit. It grants nothing, and no query
	// around it can turn it into a grant.
	errIncomplete = errors.New("a limit was exceeded")
	// errOffline is the result of a search in an evaluation without a connection.
	errOffline = errors.New("the query needs the directory")
)

// variables are the values for ${name} in patterns.
type variables map[string]string

func userVariables(user string) variables {
	v := variables{"username": user}
	if domain, name, _ := strings.Cut(user, `\`); name != "" {
		v["ad_domain"], v["ad_user"] = domain, name
	}
	return v
}

var placeholder = regexp.MustCompile(`\$\{[\w.]+\}`)

var variableNames = []string{
	"username", "user_dn", "ad_domain", "ad_user", "vhost", "resource", "name", "permission", "routing_key",
	"client_id", "variable_map.client_id",
}

// UnknownVariables returns the placeholders in text that never have a value. As in RabbitMQ, they
// stay in the text.
func UnknownVariables(text string) []string {
	return slices.DeleteFunc(placeholder.FindAllString(text, -1), func(match string) bool {
		return slices.Contains(variableNames, match[2:len(match)-1])
	})
}

// fill replaces the known variables in one pass, so that a value cannot name another variable.
// escape may be nil.
func (v variables) fill(text string, escape func(name, value string) string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		name := match[2 : len(match)-1]
		value, known := v[name]
		switch {
		case !known:
			return match
		case escape == nil:
			return value
		}
		return escape(name, value)
	})
}

// fillDN escapes the values. A pattern without "=" is not a DN but a complete name, such as
// ${username}@example.com, or a variable that holds a DN.
func (v variables) fillDN(text string) string {
	if !strings.Contains(text, "=") {
		return v.fill(text, nil)
	}
	return v.fill(text, func(name, value string) string {
		if name == "user_dn" {
			return value
		}
		return ldap.EscapeDN(value)
	})
}

func quoteRegexp(_, value string) string { return regexp.QuoteMeta(value) }

func equalityFilter(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}

// evaluation is the context of one query.
type evaluation struct {
	conn      *connection // nil if only the variables may decide
	vars      variables
	groupBase string
}

func (e *evaluation) search(base string, scope int, filter, attribute string) ([]*ldap.Entry, error) {
	if e.conn == nil {
		return nil, errOffline
	}
	entries, err := e.conn.search(base, scope, filter, attribute)
	switch {
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax,
		ldap.LDAPResultInsufficientAccessRights, ldap.LDAPResultReferral):
		return nil, errUndefined
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultSizeLimitExceeded, ldap.LDAPResultAdminLimitExceeded):
		return entries, fmt.Errorf("%w: %w; raise the directory's limit for paged searches", errIncomplete, err)
	}
	return entries, err
}

// matchesEntry reports whether the entry that a pattern names passes a filter.
func (e *evaluation) matchesEntry(dnPattern, filter string) (bool, error) {
	dn := e.vars.fillDN(dnPattern)
	if dn == "" { // the root DSE always exists
		return false, errUndefined
	}
	entries, err := e.search(dn, ldap.ScopeBaseObject, filter, noAttributes)
	return len(entries) > 0, err
}

// inNestedGroup searches upwards from the user, and visits each group once.
func (e *evaluation) inNestedGroup(groupPattern, attribute string, scope int) (bool, error) {
	target := e.vars.fillDN(groupPattern)
	members := []string{e.vars["user_dn"]}
	for i := 0; i < len(members); i++ {
		groups, err := e.search(e.groupBase, scope, equalityFilter(attribute, members[i]), noAttributes)
		if err != nil {
			return false, err
		}
		for _, g := range groups {
			if sameDN(g.DN, target) {
				return true, nil
			}
			if !slices.Contains(members, g.DN) {
				members = append(members, g.DN)
			}
			if len(members) > maxGroups {
				return false, fmt.Errorf("%w: the user is in more than %d groups; narrow ldap.group_base", errIncomplete, maxGroups)
			}
		}
	}
	return false, nil
}

// sameDN ignores case and the spelling of escapes, in which servers differ.
func sameDN(a, b string) bool {
	x, errA := ldap.ParseDN(a)
	y, errB := ldap.ParseDN(b)
	return errA == nil && errB == nil && x.EqualFold(y)
}

// attribute returns the values of the first entry at or below the DN that has any, as RabbitMQ
// does. The filter does not name the attribute, because servers cannot match computed ones.
func (e *evaluation) attribute(dnPattern, name string) ([]string, error) {
	dn := e.vars.fillDN(dnPattern)
	for _, scope := range []int{ldap.ScopeBaseObject, ldap.ScopeWholeSubtree} { // a subtree can be large
		entries, err := e.search(dn, scope, anyEntry, name)
		for _, entry := range entries {
			values, next := valuesOf(entry, name)
			if len(values) > 0 {
				return e.appendRanges(values, entry.DN, name, next)
			}
		}
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 { // hidden by access rules
			return nil, errUndefined
		}
	}
	return nil, nil
}

// valuesOf also reads Active Directory's "member;range=0-1499". next is the index of the first
// value that the entry lacks, or 0 if there is none.
func valuesOf(entry *ldap.Entry, name string) (values []string, next int) {
	for _, a := range entry.Attributes {
		bounds, ranged := strings.CutPrefix(strings.ToLower(a.Name), strings.ToLower(name)+";range=")
		if !ranged {
			continue
		}
		_, end, _ := strings.Cut(bounds, "-")
		last, err := strconv.Atoi(end)
		if err != nil { // "*" marks the last range
			return a.Values, 0
		}
		return a.Values, last + 1
	}
	return entry.GetEqualFoldAttributeValues(name), 0
}

// appendRanges fetches the values of an attribute from the index next on.
func (e *evaluation) appendRanges(values []string, dn, name string, next int) ([]string, error) {
	for next > 0 {
		entries, err := e.search(dn, ldap.ScopeBaseObject, anyEntry, fmt.Sprintf("%s;range=%d-*", name, next))
		if err != nil && err != errUndefined {
			return nil, err
		}
		from := next
		var more []string
		if len(entries) > 0 {
			more, next = valuesOf(entries[0], name)
		}
		if len(more) == 0 || next != 0 && next <= from {
			return nil, fmt.Errorf("%w: the directory returned only %d values of %s", errIncomplete, len(values), name)
		}
		values = append(values, more...)
	}
	return values, nil
}

// equalValues compares two values, or looks for a value in a multi-valued attribute.
func equalValues(a, b []string) (bool, error) {
	return slices.Equal(a, b) || len(a) == 1 && slices.Contains(b, a[0]) || len(b) == 1 && slices.Contains(a, b[0]), nil
}

// matchValues reports whether a text matches an expression. Only one side may have several values.
func matchValues(texts, expressions []string) (bool, error) {
	if len(texts) > 1 && len(expressions) > 1 {
		return false, nil
	}
	for _, expression := range expressions {
		re, err := pattern.Compile(expression)
		if err != nil {
			return false, errUndefined
		}
		for _, text := range texts {
			if matches, err := re.Match(text); err != nil {
				return false, fmt.Errorf("%w: %w", errIncomplete, err)
			} else if matches {
				return true, nil
			}
		}
	}
	return false, nil
}
