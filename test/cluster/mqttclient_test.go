//go:build linux

package cluster

import "fmt"

// MQTT 3.1.1 packets, which all have the identifier 1 and less than 128 bytes.
const (
	mqttConnect   = "\x10\x16\x00\x04MQTT\x04\xc2\x00\x00\x00\x00\x00\x03app\x00\x03app"
	mqttSubscribe = "\x82\x06\x00\x01\x00\x01#\x00"
	mqttAck       = "\x40\x02\x00\x01"
	mqttReceived  = "\x50\x02\x00\x01"
)

// mqttPublish returns a PUBLISH whose payload is its topic in brackets.
func mqttPublish(first byte, topic string) string {
	rest := fmt.Sprintf("\x00%c%s\x00\x01[%s]", len(topic), topic, topic)
	return fmt.Sprintf("%c%c%s", first, len(rest), rest)
}

// listenForAll adds MQTT and stream listeners to each start of the node.
func (n *node) listenForAll() {
	n.mqtt, n.stream = n.c.port(), n.c.port()
	n.flags = append(n.flags, "--mqtt", n.address(n.mqtt), "--stream", n.address(n.stream))
}

// retain returns nil when the broker has acknowledged a retained message.
func (n *node) retain(topic string) error {
	return exchange(n.address(n.mqtt), mqttConnect+mqttPublish(0x33, topic), mqttAck)
}

func (n *node) checkRetained(topics []string) error {
	var payloads []string
	for _, topic := range topics {
		payloads = append(payloads, "["+topic+"]")
	}
	return exchange(n.address(n.mqtt), mqttConnect+mqttSubscribe, payloads...)
}
