//go:build linux

package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/firemq/firemq/internal/frames/mqtt"
)

// mqttConn is an MQTT 3.1.1 client with a clean session that pipelines packets.
type mqttConn struct {
	net.Conn
	in *bufio.Reader
}

// connectMQTT replaces t.mqtt.
func (t *trial) connectMQTT() error {
	if t.mqtt != nil {
		t.mqtt.Close()
	}
	socket, err := t.dial(net.Dialer{}, mqttPort)
	if err != nil {
		return err
	}
	t.mqtt = &mqttConn{socket, bufio.NewReaderSize(socket, 64<<10)}
	const cleanSession = 2
	head := append(mqtt.AppendString(nil, "MQTT"), mqtt.V311, cleanSession, 0, 0)
	_, err = t.mqtt.call(mqtt.Packet(mqtt.V311, mqtt.TypeConnect, head, nil, mqtt.AppendString(nil, t.unique("client-"))), mqtt.TypeConnack)
	return err
}

// call sends packets, and returns the body of the next packet, which must have the given type.
func (c *mqttConn) call(packets []byte, response byte) ([]byte, error) {
	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(packets); err != nil {
		return nil, err
	}
	return c.read(response)
}

// read returns a body that is valid until the next read.
func (c *mqttConn) read(want byte) ([]byte, error) {
	first, err := c.in.ReadByte()
	if err != nil {
		return nil, err
	}
	if first&0xF0 != want&0xF0 {
		return nil, fmt.Errorf("got the MQTT packet type %#x, want %#x", first, want)
	}
	size, err := binary.ReadUvarint(c.in)
	if err != nil {
		return nil, err
	}
	body, err := c.in.Peek(int(size))
	c.in.Discard(len(body))
	return body, err
}

// subscribe requests QoS 0.
func (c *mqttConn) subscribe(filters ...string) error {
	var payload []byte
	for _, filter := range filters {
		payload = append(mqtt.AppendString(payload, filter), 0)
	}
	packetID := []byte{0, 1}
	body, err := c.call(mqtt.Packet(mqtt.V311, mqtt.TypeSubscribe, packetID, nil, payload), mqtt.TypeSuback)
	if err != nil {
		return err
	}
	return expect("granted subscriptions", bytes.Count(body[len(packetID):], []byte{0}), len(filters))
}

func numbered(format string, from, to int) (list []string) {
	for i := from; i < to; i++ {
		list = append(list, fmt.Sprintf(format, i))
	}
	return list
}

const retainedList = "/api/mqtt/retained/%2F?"

// retainMessages retains 20 bytes on each topic.
func retainMessages(t *trial) error {
	if err := t.connectMQTT(); err != nil {
		return err
	}
	var packets []byte
	for i := range t.size {
		p := mqtt.Publish{Retain: true, Topic: fmt.Sprint("d/", i), Payload: filler[:20]}
		if i == t.size-1 {
			p.QoS = 1
			p.ID = 1
		}
		packets = append(p.AppendHead(packets, mqtt.V311), p.Payload...)
	}
	_, err := t.mqtt.call(packets, mqtt.TypePuback)
	return err
}

func listRetained(t *trial) error { return t.readPage(retainedList) }

// subscribeWithoutMatch ends with a filter that has one match. Its message shows that the broker
// has searched, and that the other filters have matched nothing before it.
func subscribeWithoutMatch(t *trial) error {
	const topic = "d/0"
	if err := t.connectMQTT(); err != nil {
		return err
	}
	if err := t.mqtt.subscribe(append(numbered("d/+/c%d", 0, 20), topic)...); err != nil {
		return err
	}
	body, err := t.mqtt.read(mqtt.TypePublish)
	if err == nil && !bytes.HasPrefix(body, mqtt.AppendString(nil, topic)) {
		err = fmt.Errorf("unexpected message %q", body)
	}
	return err
}

func subscribeToAll(t *trial) error {
	if err := t.connectMQTT(); err != nil {
		return err
	}
	if err := t.mqtt.subscribe("#"); err != nil {
		return err
	}
	seen := make([]bool, t.size)
	for range t.size {
		body, err := t.mqtt.read(mqtt.TypePublish)
		if err != nil {
			return err
		}
		_, rest, _ := bytes.Cut(body, []byte("d/"))
		i, err := strconv.Atoi(string(bytes.TrimRight(rest, "x")))
		if err != nil || i >= t.size || seen[i] {
			return fmt.Errorf("unexpected or duplicate message %q", body)
		}
		seen[i] = true
	}
	return nil
}

func subscribeToMany(t *trial) error {
	const perPacket = 1000
	err := t.connectMQTT()
	for i := 0; err == nil && i < t.size; i += perPacket {
		err = t.mqtt.subscribe(numbered("s/%d", i, min(t.size, i+perPacket))...)
	}
	return errors.Join(err, bindingsAre(1)(t))
}

func endSession(t *trial) error {
	_, err := t.mqtt.call([]byte{mqtt.TypeDisconnect, 0}, 0)
	if errors.Is(err, io.EOF) {
		return nil
	}
	return fmt.Errorf("the broker did not close the connection: %w", err)
}
