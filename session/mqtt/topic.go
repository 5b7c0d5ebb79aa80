package mqtt

import (
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// maxTopic is the size limit of topic names and filters, which become routing keys.
const maxTopic = message.MaxName

// appendSwapped converts a topic or filter to a routing or binding key, and back. It exchanges "/"
// with ".", and a level "+" with a level "*", so nothing is lost. separator is that of the input.
func appendSwapped(dst []byte, s string, separator byte) []byte {
	for i := range len(s) {
		c := s[i]
		switch c {
		case '/', '.':
			c ^= '/' ^ '.'
		case '+', '*':
			if (i == 0 || s[i-1] == separator) && (i+1 == len(s) || s[i+1] == separator) {
				c ^= '+' ^ '*'
			}
		}
		dst = append(dst, c)
	}
	return dst
}

func appendKey(dst []byte, topic string) []byte { return appendSwapped(dst, topic, '/') }

// appendTopic converts a routing key of any protocol to a valid topic name. Bytes that a topic name
// cannot contain become "_", as does the empty key.
func appendTopic(dst []byte, key string) []byte {
	if key == "" {
		return append(dst, '_')
	}
	dst = appendSwapped(dst, key, '.')
	topic := dst[len(dst)-len(key):]
	valid := utf8.Valid(topic)
	for i, c := range topic {
		if c == '+' || c == '#' || c == 0 || c >= utf8.RuneSelf && !valid {
			topic[i] = '_'
		}
	}
	return dst
}

// matches reports whether a routing key matches the binding key of a topic filter. Unlike the
// exchange, it keeps a leading wildcard from matching keys that start with "$".
func matches(pattern string, routingKey []byte) bool {
	key := endpoint.Borrow(routingKey)
	if pattern == key {
		return true
	}
	reserved := strings.HasPrefix(key, "$")
	for {
		want, patternRest, patternMore := strings.Cut(pattern, ".")
		word, keyRest, keyMore := strings.Cut(key, ".")
		switch {
		case want == "#":
			return !reserved
		case want != word && (want != "*" || reserved):
			return false
		case !keyMore || !patternMore:
			return keyMore == patternMore || patternRest == "#"
		}
		pattern, key, reserved = patternRest, keyRest, false
	}
}

// parseFilter returns the binding key of a filter, and the queue of a shared subscription.
func parseFilter(filter string) (pattern, sharedQueue string, ok bool) {
	if shared, found := strings.CutPrefix(filter, "$share/"); found {
		var group string
		group, filter, _ = strings.Cut(shared, "/")
		if sharedQueue = "mqtt-shared-" + shared; group == "" || strings.ContainsAny(group, "+#") {
			return "", "", false
		}
	}
	return string(appendKey(nil, filter)), sharedQueue, wire.ValidFilter(filter) && max(len(filter), len(sharedQueue)) <= maxTopic
}

// permissionVariable returns the value of {client_id} in topic permissions. An ID that could act as
// a wildcard or span levels has none.
func permissionVariable(clientID string) string {
	if strings.ContainsAny(clientID, "+#/") {
		return ""
	}
	return string(appendKey(nil, clientID))
}
