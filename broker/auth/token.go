package auth

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// token is what an access token grants. It replaces the Store's permissions for its user.
type token struct {
	expires time.Time
	scopes  []string // parsed for each vhost, which {vhost} stands for
}

// scope is "RIGHT:VHOST/NAME[/KEY]", with each part as a regular expression.
type scope struct {
	right            Right
	vhost, name, key string
}

// topicScope allows routing keys on the topic exchanges that match.
type topicScope struct {
	right         Right
	exchange, key *pattern
}

// TokenUser returns the user of a verified token. scopes have RabbitMQ's syntax, without the
// resource server's prefix. Malformed scopes grant nothing.
func TokenUser(name string, scopes []string, expires time.Time) *User {
	u := &User{Name: name, token: &token{expires: expires}}
	for _, text := range scopes {
		if tag, ok := strings.CutPrefix(text, "tag:"); ok {
			u.Tags = append(u.Tags, tag)
		} else {
			u.token.scopes = append(u.token.scopes, text)
		}
	}
	return u
}

func parseScope(text string) (scope, bool) {
	verb, path, _ := strings.Cut(text, ":")
	right := slices.Index([]string{Configure: "configure", Write: "write", Read: "read"}, verb)
	parts := strings.Split(path, "/")
	if len(parts) == 2 {
		parts = append(parts, "*")
	}
	if right < 0 || len(parts) != 3 {
		return scope{}, false
	}
	for i, part := range parts {
		literals := strings.Split(part, "*")
		for j, encoded := range literals {
			literal, err := url.PathUnescape(encoded)
			if err != nil {
				return scope{}, false
			}
			literals[j] = regexp.QuoteMeta(literal)
		}
		parts[i] = strings.Join(literals, ".*")
	}
	return scope{Right(right), parts[0], parts[1], parts[2]}, true
}

// anyOf matches whole names. Expressions that do not compile grant nothing.
func anyOf(expressions ...string) *pattern {
	if slices.Contains(expressions, ".*") {
		return &pattern{all: true}
	}
	p, err := compile(`(?s)\A(?:` + strings.Join(expressions, "|") + `)\z`)
	if err != nil {
		return &pattern{}
	}
	return p
}

// FromToken reports whether the user comes from an access token instead of a Store.
func (u *User) FromToken() bool { return u.token != nil }

// Expires returns the expiry time of a user for which FromToken is true.
func (u *User) Expires() time.Time { return u.token.expires }

// access returns the token's rights in a vhost, or false if no scope applies to it.
func (t *token) access(vhost string) (*Access, bool) {
	a := new(Access)
	var names [3][]string
	for _, text := range t.scopes {
		sc, ok := parseScope(strings.ReplaceAll(text, "{vhost}", url.PathEscape(vhost)))
		if ok && anyOf(sc.vhost).match(vhost) {
			names[sc.right] = append(names[sc.right], sc.name)
			a.scopes = append(a.scopes, topicScope{sc.right, anyOf(sc.name), anyOf(sc.key)})
		}
	}
	if a.scopes == nil {
		return nil, false
	}
	for r := range names {
		a.rights[r] = anyOf(names[r]...)
	}
	return a, true
}

func (a *Access) scopeAllows(r Right, exchange, key []byte) bool {
	for _, s := range a.scopes {
		if s.right == r && s.exchange.matchBytes(exchange) && s.key.matchBytes(key) {
			return true
		}
	}
	return false
}
