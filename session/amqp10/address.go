package amqp10

import (
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

const (
	managementAddress = "/management"
	exchangePrefix    = "/exchanges/"
	// A temporary topic is only a routing key, to which each receiver binds its own queue.
	temporaryTopicPrefix = exchangePrefix + "amq.direct/amq.dyn-"
	// maxAddress fits an exchange name and a routing key with every byte escaped.
	maxAddress = len(exchangePrefix) + 6*message.MaxName + 1
)

// node is what an address refers to.
type node struct {
	exchange, key []byte
	queue         bool // key names a queue
	declare       bool // v1: the queue is created if it is missing
	bySubject     bool // v1: each message's subject is its routing key
}

func queueAddress(name string) string { return wire.QueuePrefix + escape(name) }

func escape(name string) string { return string(wire.AppendEscaped(nil, name)) }

// appendUnescaped decodes a percent-encoded name. Unlike url.PathUnescape it does not allocate.
func appendUnescaped(dst []byte, name string) (_ []byte, ok bool) {
	start := len(dst)
	for {
		plain, rest, escaped := strings.Cut(name, "%")
		if dst = append(dst, plain...); !escaped {
			return dst, len(dst)-start <= message.MaxName
		}
		c, err := strconv.ParseUint(rest[:min(len(rest), 2)], 16, 8)
		if err != nil || len(rest) < 2 {
			return dst, false
		}
		dst, name = append(dst, byte(c)), rest[2:]
	}
}

// parseV2 parses /queues/Q, /exchanges/X and /exchanges/X/KEY. The names are written into buf.
func parseV2(buf []byte, address string) (n node, ok bool) {
	if name, found := strings.CutPrefix(address, wire.QueuePrefix); found {
		buf, ok = appendUnescaped(buf, name)
		return node{key: buf, queue: true}, ok && name != ""
	}
	path, found := strings.CutPrefix(address, exchangePrefix)
	exchange, key, _ := strings.Cut(path, "/")
	if !found || exchange == "" || exchange == "amq.default" || strings.Contains(key, "/") {
		return n, false
	}
	if n.exchange, ok = appendUnescaped(buf, exchange); ok {
		n.key, ok = appendUnescaped(n.exchange[len(n.exchange):], key)
	}
	return n, ok
}

// parseV1 parses the addresses of RabbitMQ 3, in which only the slash is escaped.
func parseV1(address string) (n node, ok bool) {
	parts := strings.Split(address, "/")
	part := func(i int) []byte {
		if i >= len(parts) {
			return nil
		}
		return []byte(strings.ReplaceAll(parts[i], "%2F", "/"))
	}
	switch count := len(parts); {
	case count == 1:
		n = node{key: part(0), queue: true, declare: true}
	case address == "/queue":
	case count == 3 && strings.HasPrefix(address, "/queue/"):
		n = node{key: part(2), queue: true, declare: true}
	case count == 4 && strings.HasPrefix(address, "/amq/queue/"):
		n = node{key: part(3), queue: true}
	case count == 3 && strings.HasPrefix(address, "/topic/"):
		n = node{exchange: []byte("amq.topic"), key: part(2)}
	case count <= 4 && strings.HasPrefix(address, "/exchange/"):
		n = node{exchange: part(2), key: part(3)}
	default:
		return n, false
	}
	n.bySubject = len(n.key) == 0
	return n, !(n.queue && n.bySubject) && max(len(n.exchange), len(n.key)) <= message.MaxName
}

// resolve returns the node of a terminus, after creating its queue if the terminus asks for that.
func (p *endpoint) resolve(t *wire.Terminus) (node, *fault) {
	conn := p.s.c.conn
	if t.Dynamic && t.Capabilities.Contains("temporary-topic") {
		p.address = temporaryTopicPrefix + rand.Text()
	} else if t.Dynamic {
		name, e := conn.DeclareTemporaryQueue("amq.dyn-")
		p.temporary, p.address = name, queueAddress(name)
		return node{key: []byte(name), queue: true}, refusal(e)
	}
	n, ok := parseV2(nil, p.address)
	if !ok {
		n, ok = parseV1(p.address)
	}
	if !ok {
		return n, faultf(invalidField, "invalid address '%s'; use /queues/NAME or /exchanges/NAME/KEY, percent-encoded", p.address)
	}
	if n.declare && conn.FindQueue(string(n.key)) != nil {
		if e := checkName(string(n.key)); e != nil {
			return n, refusal(e)
		}
		_, e := conn.DeclareQueue(&broker.QueueDeclare{Name: string(n.key), Durable: t.Durable > 0})
		return n, refusal(e)
	}
	return n, nil
}
