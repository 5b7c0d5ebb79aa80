package auth

import (
	"maps"
	"regexp"
	"strings"
)

const clientVariable = "{client_id}"

// ForClient returns a, which may be nil, with {client_id} in its topic patterns replaced by id.
// With an empty id the variable stays literal text.
func (a *Access) ForClient(id string) *Access {
	if a == nil || id == "" {
		return a
	}
	own := a
	for exchange, t := range a.topics {
		if !strings.Contains(t.Write+t.Read, clientVariable) {
			continue
		}
		if own == a {
			own = new(*a)
			own.topics = maps.Clone(a.topics)
		}
		expanded := &topic{TopicPermission: t.TopicPermission}
		for right, expr := range map[Right]string{Write: t.Write, Read: t.Read} {
			p, err := compile(strings.ReplaceAll(expand(expr, t.User, t.VHost), clientVariable, regexp.QuoteMeta(id)))
			if err != nil {
				p = new(pattern) // allows no topic
			}
			expanded.rights[right] = p
		}
		own.topics[exchange] = expanded
	}
	return own
}
