package mqtt

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// mapping converts between topics and routing keys. Its values are stored in records.
type mapping string

const (
	lossless mapping = ""
	rabbitMQ mapping = "rabbitmq" // "." separates levels like "/", and "*" is a wildcard like "+"
)

// appendSwapped is the lossless mapping in both directions. It exchanges "/" with ".", and a level
// "+" with a level "*". separator is that of the input.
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

// appendKey converts a topic or filter to a routing or binding key of the same length.
func (m mapping) appendKey(dst []byte, topic string) []byte {
	dst = appendSwapped(dst, topic, '/')
	if m == rabbitMQ {
		for i := len(dst) - len(topic); i < len(dst); i++ {
			dst[i] = foldKeyByte(dst[i])
		}
	}
	return dst
}

func (m mapping) key(topic string) string { return string(m.appendKey(nil, topic)) }

// appendTopic converts a routing key of any protocol to a valid topic name. Bytes that a topic name
// cannot contain become "_", as does the empty key.
func (m mapping) appendTopic(dst []byte, key string) []byte {
	if key == "" {
		return append(dst, '_')
	}
	dst = appendSwapped(dst, key, '.')
	topic := dst[len(dst)-len(key):]
	valid := utf8.Valid(topic)
	for i, c := range topic {
		switch {
		case m == rabbitMQ && c == '.':
			topic[i] = '/'
		case m == rabbitMQ && c == '+':
			topic[i] = '*'
		case c == '+' || c == '#' || c == 0 || c >= utf8.RuneSelf && !valid:
			topic[i] = '_'
		}
	}
	return dst
}

// delivered returns a topic as its subscribers receive it.
func (m mapping) delivered(topic string) string {
	if m == rabbitMQ {
		return strings.ReplaceAll(topic, ".", "/")
	}
	return topic
}

// pattern returns the filter that matches delivered topics as the binding of filter matches keys.
func (m mapping) pattern(filter string) string {
	if m == rabbitMQ {
		return string(appendSwapped(nil, m.key(filter), '.'))
	}
	return filter
}

// clip shortens valid UTF-8 to at most n bytes.
func clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// messageKeys returns the routing key and the blind keys of a topic's message, in buffer if they
// fit. A routing key loses part of a topic that is too long or that RabbitMQ's mapping changes. The
// lossless key is then the blind key, which is stored but not sent to consumers.
func (m mapping) messageKeys(buffer []byte, topic string) (key, blind []byte) {
	key = m.appendKey(buffer[:0], topic)[:len(clip(topic, message.MaxName))]
	if len(topic) > message.MaxName || m == rabbitMQ && strings.ContainsAny(topic, ".*") {
		whole := lossless.appendKey(key, topic)
		blind = message.AppendKey(whole, whole[len(key):])[len(whole):]
	}
	return key, blind
}

// wholeKey returns the key that has a message's whole topic. A BCC key is not mistaken for it unless
// it matches the routing key, and the publisher's topic permissions have then covered it.
func wholeKey(m *message.Message) string {
	key := m.Key()
	whole, rest, ok := message.CutKey(m.Blind())
	truncated := len(whole) > message.MaxName && len(whole) <= wire.MaxString && len(key) > message.MaxName-utf8.UTFMax
	if !ok || len(rest) > 0 || len(whole) != len(key) && !truncated {
		return endpoint.Borrow(key)
	}
	for i, c := range key {
		if foldKeyByte(c) != foldKeyByte(whole[i]) {
			return endpoint.Borrow(key)
		}
	}
	return endpoint.Borrow(whole)
}

// foldKeyByte converts a byte of a lossless key to that of RabbitMQ's key.
func foldKeyByte(c byte) byte {
	switch c {
	case '/':
		return '.'
	case '+':
		return '*'
	}
	return c
}

// abbreviate fits a name into n bytes. A longer one keeps its start, for permissions and policies.
func abbreviate(name string, n int) string {
	if len(name) <= n {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	digest := fmt.Sprintf("~%x", sum[:16])
	return clip(name, n-len(digest)) + digest
}

const sharePrefix = "$share/"

// parseFilter returns the filter without its share name, and the queue of a shared subscription.
func parseFilter(filter string) (plain, sharedQueue string, ok bool) {
	shared, found := strings.CutPrefix(filter, sharePrefix)
	if !found {
		return filter, "", true
	}
	group, plain, _ := strings.Cut(shared, "/")
	ok = group != "" && !strings.ContainsAny(group, "+#") && wire.ValidFilter(plain)
	return plain, abbreviate("mqtt-shared-"+shared, message.MaxName), ok
}

// permissionVariable returns the client ID for topic permissions. Under RabbitMQ's mapping, an ID
// that could act as a wildcard or contains "/" has none.
func (m mapping) permissionVariable(clientID string) string {
	if m == lossless {
		return clientID // see broker.ConnInfo.NamesAreLevels
	}
	if strings.ContainsAny(clientID, "+#/*") {
		return ""
	}
	return m.key(clientID)
}
