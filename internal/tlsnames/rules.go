package tlsnames

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Rules are Kafka's ssl.principal.mapping.rules. The zero value changes no name.
type Rules []rule

// rule is DEFAULT if it has no pattern.
type rule struct {
	pattern    *regexp.Regexp
	whole      *regexp.Regexp // matches only all of a name
	atEnd      *regexp.Regexp // matches one character, if pattern matches the empty text after it
	template   string
	letterCase string // "L", "U" or ""
}

var (
	nextRule = regexp.MustCompile(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
	// reference finds the special parts of a replacement in Java.
	reference = regexp.MustCompile(`\\.|\$(?:\{\w+\}|\d*)`)
)

// ParseRules reads a list such as "RULE:^CN=([^,]+).*$/$1/L,DEFAULT".
func ParseRules(text string) (rules Rules, _ error) {
	for rest := strings.TrimSpace(text); rest != ""; {
		m := nextRule.FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("rule %d: expected DEFAULT, or RULE:PATTERN/REPLACEMENT/ with an optional L or U", len(rules)+1)
		}
		rest = rest[len(m[0]):]
		r := rule{letterCase: m[4]}
		if m[1] == "" {
			err := r.compile(m[2], m[3])
			if err != nil {
				return nil, fmt.Errorf("rule %d: %w", len(rules)+1, err)
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func (r *rule) compile(pattern, replacement string) (err error) {
	if strings.Contains(pattern, "&&") { // Go would accept it, with another meaning
		return errors.New("&& is not supported; list the characters of the class")
	}
	r.pattern, err = regexp.Compile(pattern)
	if err == nil {
		r.whole, err = regexp.Compile(`^(?:` + pattern + `)$`)
	}
	if err == nil {
		r.atEnd, err = regexp.Compile(`^(?s:.)(?:` + pattern + `)`)
	}
	if err != nil {
		return fmt.Errorf("%w; use RE2 syntax", err)
	}
	r.template = reference.ReplaceAllStringFunc(replacement, func(part string) string {
		converted := r.convert(part)
		if converted == "" {
			err = fmt.Errorf(`the pattern has no group %s; write \$ for a dollar sign`, part)
		}
		return converted
	})
	return err
}

// convert returns a match of reference in Go's syntax, or "" if its group does not exist.
func (r *rule) convert(part string) string {
	if part[0] == '\\' {
		return strings.ReplaceAll(part[1:], "$", "$$")
	}
	if r.pattern.SubexpIndex(strings.Trim(part, "${}")) > 0 {
		return part
	}
	for end := len(part); end > 1; end-- { // Java takes as many digits as name a group
		group, err := strconv.Atoi(part[1:end])
		if err == nil && group <= r.pattern.NumSubexp() {
			return fmt.Sprintf("${%d}%s", group, part[end:])
		}
	}
	return ""
}

// Apply maps a KafkaName with the first matching rule. It reports false if there is none.
func (rules Rules) Apply(name string) (string, bool) {
	for _, r := range rules {
		if r.pattern == nil {
			return name, true
		}
		if r.whole.MatchString(name) {
			return r.apply(name), true
		}
	}
	return name, len(rules) == 0
}

func (r *rule) apply(name string) string {
	mapped := r.pattern.ReplaceAllString(name, r.template)
	// Unlike Go, Java also replaces an empty match that follows a match of the whole name.
	if name != "" && r.pattern.FindString(name) == name && r.atEnd.MatchString(name[len(name)-1:]) {
		mapped += string(r.pattern.ExpandString(nil, r.template, "", nil))
	}
	switch r.letterCase {
	case "L":
		return strings.ToLower(mapped)
	case "U":
		return strings.ToUpper(mapped)
	}
	return mapped
}
