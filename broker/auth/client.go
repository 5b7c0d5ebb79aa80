package auth

import (
	"maps"
	"regexp"
	"strings"
)

const (
	clientVariable = "{client_id}"
	userVariable   = "{username}"
	matchNothing   = `[^\s\S]` // a regular expression
)

// ForClient returns a, which may be nil, with {client_id} in its topic patterns replaced by id.
// With an empty id the variable stays literal text.
func (a *Access) ForClient(id string) *Access { return a.forClient(id, regexp.QuoteMeta) }

// ForTopicLevels is ForClient for MQTT's lossless topic mapping. The ID and the user's name each
// stand for one topic level.
func (a *Access) ForTopicLevels(id string) *Access { return a.forClient(id, quoteLevel) }

func (a *Access) forClient(id string, quote func(string) string) *Access {
	if a == nil || id == "" {
		return a
	}
	own := a
	for exchange, t := range a.topics {
		user := quote(t.User)
		mapsUser := user != regexp.QuoteMeta(t.User) && t.uses(userVariable)
		if !mapsUser && !t.uses(clientVariable) {
			continue
		}
		if own == a {
			own = new(*a)
			own.topics = maps.Clone(a.topics)
		}
		variables := strings.NewReplacer(userVariable, user, clientVariable, quote(id))
		expanded := &topic{TopicPermission: t.TopicPermission}
		for right, expr := range map[Right]string{Write: t.Write, Read: t.Read} {
			p, err := compile(expand(variables.Replace(expr), t.User, t.VHost))
			if err != nil {
				p = new(pattern) // allows no topic
			}
			expanded.rights[right] = p
		}
		own.topics[exchange] = expanded
	}
	return own
}

func (t *topic) uses(variable string) bool {
	return strings.Contains(t.Write, variable) || strings.Contains(t.Read, variable)
}

// quoteLevel returns an expression for the key of the topic level name under the lossless mapping.
// A name that has several levels or could act as a wildcard matches nothing.
func quoteLevel(name string) string {
	switch {
	case strings.ContainsAny(name, "/+#"):
		return matchNothing
	case name == "*":
		return `\+`
	}
	return regexp.QuoteMeta(strings.ReplaceAll(name, ".", "/"))
}
