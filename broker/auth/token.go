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
	scopes []string // parsed for each vhost, which {vhost} stands for
}

// lease ends a login with the access token that it used, whichever source gives the permissions.
type lease struct {
	expires       time.Time
	authenticates bool     // otherwise the token's tags do not apply, as in RabbitMQ
	otherTags     []string // from the other source of the login's Link
}

// scope is "RIGHT:VHOST/NAME[/KEY]", with each part as a regular expression.
type scope struct {
	right            Right
	vhost, name, key string
	keyed            bool // the scope has a KEY
	malformedKey     bool // the scope grants nothing, but still restricts keys
}

// topicScope allows routing keys on the topic exchanges that match.
type topicScope struct {
	right         Right
	exchange, key *pattern // key is nil if it is malformed
	keyed         bool
}

// TokenUser returns the user of a verified token. scopes have RabbitMQ's syntax, without the
// resource server's prefix. Malformed scopes grant nothing.
func TokenUser(name string, scopes []string, expires time.Time) *User {
	u := &User{Name: name, token: new(token), lease: &lease{expires: expires, authenticates: true}}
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
	if right < 0 || len(parts) < 2 {
		return scope{}, false
	}
	vhost, vhostOK := parseWildcards(parts[0])
	name, nameOK := parseWildcards(parts[1])
	sc := scope{right: Right(right), vhost: vhost, name: name, key: ".*", keyed: len(parts) > 2}
	if sc.keyed {
		key, ok := parseWildcards(parts[2])
		sc.key = key
		sc.malformedKey = !ok || len(parts) > 3
	}
	return sc, vhostOK && nameOK
}

// parseWildcards converts one part of a scope to a regular expression.
func parseWildcards(part string) (string, bool) {
	literals := strings.Split(part, "*")
	for i, encoded := range literals {
		literal, err := url.PathUnescape(encoded)
		if err != nil {
			return "", false
		}
		literals[i] = regexp.QuoteMeta(literal)
	}
	return strings.Join(literals, ".*"), true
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

// HasExpiry reports whether the user logged in with an access token. Another source may give its
// permissions.
func (u *User) HasExpiry() bool { return u.lease != nil }

// Expires returns the expiry time of a user for which HasExpiry is true.
func (u *User) Expires() time.Time { return u.lease.expires }

// Renewed returns a user for which HasExpiry is true with the token of next, a TokenUser. The
// sources of its permissions and tags stay the same.
func (u *User) Renewed(next *User) *User {
	r := new(*u)
	r.lease = new(*u.lease)
	r.lease.expires = next.Expires()
	if u.FromToken() {
		r.token = next.token
	}
	if u.lease.authenticates {
		r.Tags = mergeTags(next.Tags, u.lease.otherTags)
	}
	if u.FromBackend() {
		r.external = new(*u.external)
		r.external.request.Tags = strings.Join(r.Tags, " ")
	}
	return r
}

// access returns the token's rights in a vhost, or false if no scope applies to it.
func (t *token) access(vhost string) (*Access, bool) {
	a := new(Access)
	var names [3][]string
	granted := false
	for _, text := range t.scopes {
		sc, ok := parseScope(strings.ReplaceAll(text, "{vhost}", url.PathEscape(vhost)))
		if !ok || !anyOf(sc.vhost).match(vhost) {
			continue
		}
		topic := topicScope{right: sc.right, exchange: anyOf(sc.name), keyed: sc.keyed}
		if !sc.malformedKey {
			granted = true
			topic.key = anyOf(sc.key)
			names[sc.right] = append(names[sc.right], sc.name)
		}
		a.scopes = append(a.scopes, topic)
	}
	if !granted {
		return nil, false
	}
	for r := range names {
		a.rights[r] = anyOf(names[r]...)
	}
	return a, true
}

// scopeAllows lets a scope without a key allow every key, unless a scope with a key applies too.
// Tokens for RabbitMQ combine both, because only the second kind allows any key there.
func (a *Access) scopeAllows(r Right, exchange, key []byte) bool {
	applies, restricted := false, false
	for _, s := range a.scopes {
		if s.right != r || !s.exchange.matchBytes(exchange) {
			continue
		}
		if s.keyed && s.key != nil && s.key.matchBytes(key) {
			return true
		}
		applies = true
		restricted = restricted || s.keyed
	}
	return applies && !restricted
}
