package stomp

import (
	"crypto/md5"
	"encoding/base64"
	"strings"

	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/stomp"
)

const (
	prefixQueue    = "/queue/"
	prefixExisting = "/amq/queue/"
	prefixTopic    = "/topic/"
	prefixExchange = "/exchange/"
	prefixReply    = "/reply-queue/"
	prefixTemp     = "/temp-queue/"

	topicExchange = "amq.topic"
)

// destination is a parsed destination header. For a queue, key is its name.
type destination struct{ prefix, exchange, key string }

// prefixOf returns the known prefix of a destination, or "".
func prefixOf(text string) string {
	for _, prefix := range [...]string{prefixQueue, prefixTopic, prefixExchange, prefixExisting, prefixReply, prefixTemp} {
		if strings.HasPrefix(text, prefix) {
			return prefix
		}
	}
	return ""
}

// parseDestination returns strings that may alias text.
func parseDestination(text string) (destination, error) {
	d := destination{prefix: prefixOf(text)}
	name := text[len(d.prefix):]
	switch d.key = name; {
	case text == "":
		return d, wire.Errorf("Missing destination", "the frame needs a destination header")
	case d.prefix == "" && strings.Contains(text, "/"):
		return d, wire.Errorf("Unknown destination", "%.255q does not start with /queue/, /amq/queue/, /topic/, /exchange/ or /reply-queue/", text)
	case d.prefix == "":
		d.prefix = prefixQueue
	case d.prefix == prefixTemp:
		return d, wire.Errorf("Invalid destination", "a temporary queue can only be named in a reply-to header")
	case d.prefix == prefixTopic:
		d.exchange = topicExchange
	case d.prefix == prefixExchange:
		d.exchange, d.key, _ = strings.Cut(name, "/")
	}
	if d.prefix != prefixReply { // which is followed by a name as it is
		if name == "" || strings.Contains(d.key, "/") {
			return d, wire.Errorf("Invalid destination", "%.255q has no name or too many parts; write a slash in a name as %%2F", text)
		}
		d.exchange, d.key = strings.ReplaceAll(d.exchange, "%2F", "/"), strings.ReplaceAll(d.key, "%2F", "/")
	}
	if max(len(d.exchange), len(d.key)) > message.MaxName {
		return d, wire.Errorf("Invalid destination", "a name in the destination exceeds %d bytes", message.MaxName)
	}
	return d, nil
}

// appendDestination appends the destination that a message was published to.
func appendDestination(dst, exchange, key []byte) []byte {
	switch {
	case len(exchange) == 0:
		return appendName(append(dst, prefixQueue...), key)
	case string(exchange) == topicExchange:
		return appendName(append(dst, prefixTopic...), key)
	case len(key) == 0:
		return appendName(append(dst, prefixExchange...), exchange)
	}
	return appendName(append(appendName(append(dst, prefixExchange...), exchange), '/'), key)
}

func appendName(dst, name []byte) []byte {
	for _, c := range name {
		if c == '/' {
			dst = append(dst, "%2F"...)
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// subscriptionQueue names the queue of a subscription as RabbitMQ does, so that durable subscribers
// find their migrated queues. The name is a digest of two strings in Erlang's external term format.
func subscriptionQueue(key, id string) string {
	const version, tuple, emptyList, text = 131, 104, 106, 107
	term := []byte{version, tuple, 2}
	for _, s := range []string{key, id} {
		if s == "" {
			term = append(term, emptyList)
		} else {
			term = append(append(term, text, byte(len(s)>>8), byte(len(s))), s...)
		}
	}
	digest := md5.Sum(term)
	return "stomp-subscription-" + base64.RawURLEncoding.EncodeToString(digest[:])
}
