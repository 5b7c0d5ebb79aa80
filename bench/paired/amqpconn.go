//go:build linux

package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	frameMax = 128 << 10
	password = "guest" // of every user
)

// The encoded properties of a message: none, and only delivery mode 2.
var (
	transientProperties  = []byte{0, 0}
	persistentProperties = []byte{0x10, 0, 2}
)

// amqpConn pipelines AMQP 0-9-1 methods on one channel. A client library would take more time for
// a large set-up than the broker does, and several goroutines for each idle connection.
type amqpConn struct {
	net.Conn
	in      *bufio.Reader
	pending []byte
	timeout time.Duration // of each write and each response
}

type method interface {
	AppendFrame(dst []byte, channel uint16) []byte
}

// loginAMQP opens the connection and its channel.
func loginAMQP(socket net.Conn, user, vhost string, heartbeat time.Duration) (*amqpConn, error) {
	c := &amqpConn{Conn: socket, in: bufio.NewReaderSize(socket, 512), pending: []byte(amqp.ProtocolHeader), timeout: patience}
	for _, m := range []method{
		&amqp.ConnectionStartOk{Mechanism: []byte("PLAIN"), Response: []byte("\x00" + user + "\x00" + password), Locale: []byte("en_US")},
		&amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: frameMax, Heartbeat: uint16(heartbeat.Seconds())},
		&amqp.ConnectionOpen{VirtualHost: []byte(vhost)},
	} {
		c.pending = m.AppendFrame(c.pending, 0)
	}
	c.add(&amqp.ChannelOpen{})
	return c, c.call(amqp.IDChannelOpenOk)
}

func (c *amqpConn) add(m method) { c.pending = m.AppendFrame(c.pending, 1) }

func (c *amqpConn) addPublish(queue, properties []byte) {
	c.addMessage(nil, queue, properties, filler)
}

func (c *amqpConn) addMessage(exchange, key, properties, body []byte) {
	c.add(&amqp.BasicPublish{Exchange: exchange, RoutingKey: key, Mandatory: true})
	c.pending = amqp.AppendContentHeader(c.pending, 1, len(body), properties)
	c.pending = amqp.AppendBody(c.pending, 1, body, frameMax)
}

// call sends the pending frames and reads up to a response.
func (c *amqpConn) call(response amqp.MethodID) error {
	err := c.send()
	c.pending = nil // an idle connection keeps no buffer
	if err != nil {
		return err
	}
	return c.await(response)
}

func (c *amqpConn) send() error {
	c.SetWriteDeadline(time.Now().Add(c.timeout))
	_, err := c.Write(c.pending)
	c.pending = c.pending[:0]
	return err
}

func (c *amqpConn) await(response amqp.MethodID) error {
	_, err := c.arguments(response)
	return err
}

// receive reads up to a method of m's type, and decodes it into m.
func (c *amqpConn) receive(m amqp.Method) error {
	args, err := c.arguments(m.ID())
	if err != nil {
		return err
	}
	return m.Decode(args)
}

// arguments reads up to a response, and returns its encoded arguments.
func (c *amqpConn) arguments(response amqp.MethodID) ([]byte, error) {
	c.SetReadDeadline(time.Now().Add(c.timeout))
	for {
		var header [7]byte // type, channel and size
		if _, err := io.ReadFull(c.in, header[:]); err != nil {
			return nil, err
		}
		payload := make([]byte, min(frameMax, binary.BigEndian.Uint32(header[3:]))+1) // with the end marker
		if _, err := io.ReadFull(c.in, payload); err != nil {
			return nil, err
		}
		if header[0] != amqp.FrameMethod {
			continue
		}
		switch id, args, _ := amqp.CutMethod(payload[:len(payload)-1]); id {
		case response:
			return args, nil
		case amqp.IDConnectionClose, amqp.IDChannelClose, amqp.IDBasicReturn, amqp.IDBasicNack:
			return nil, fmt.Errorf("the broker sent %v: %q", id, payload)
		}
	}
}

// flush sends the pending frames, which have no responses, and waits until they are processed.
func (c *amqpConn) flush() error {
	c.add(&amqp.BasicQos{})
	return c.call(amqp.IDBasicQosOk)
}
