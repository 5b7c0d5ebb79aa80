package mqttstomp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/eclipse/paho.golang/packets"

	"github.com/firemq/firemq/internal/must"
)

type (
	properties = packets.Properties
	publish    = packets.Publish
	options    = packets.SubOptions
	tweak      func(*packets.Connect)
)

// device is an MQTT 5 client that sends single packets, encoded by Paho.
type device struct {
	t testing.TB
	net.Conn
	in   *bufio.Reader
	last *packets.ControlPacket
}

func expiry(seconds uint32) tweak {
	return func(c *packets.Connect) { c.CleanStart, c.Properties.SessionExpiryInterval = false, &seconds }
}

var persistent = expiry(3600)

func will(topic string, delay uint32) tweak {
	return func(c *packets.Connect) {
		c.WillFlag, c.WillTopic, c.WillMessage, c.WillProperties = true, topic, []byte("gone"), &properties{WillDelayInterval: &delay}
	}
}

func as(user, password string) tweak {
	return func(c *packets.Connect) {
		c.UsernameFlag, c.PasswordFlag, c.Username, c.Password = true, true, user, []byte(password)
	}
}

func window(n uint16) tweak { return func(c *packets.Connect) { c.Properties.ReceiveMaximum = &n } }

// open sends CONNECT without reading the response.
func (b *target) open(t testing.TB, id string, tweaks ...tweak) *device {
	conn := dial(t, b.mqtt)
	c := &packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: id, CleanStart: true, Properties: &properties{}}
	for _, f := range tweaks {
		f(c)
	}
	return (&device{t: t, Conn: conn, in: bufio.NewReaderSize(conn, 512)}).send(c)
}

func (b *target) device(t testing.TB, id string, tweaks ...tweak) *device {
	t.Helper()
	return b.open(t, id, tweaks...).expect("CONNACK 0")
}

func (b *target) resume(t testing.TB, id string, tweaks ...tweak) *device {
	t.Helper()
	return b.open(t, id, append(tweaks, persistent)...).expect("CONNACK 0 present")
}

func (d *device) send(all ...io.WriterTo) *device {
	var encoded bytes.Buffer
	for _, p := range all {
		p.WriteTo(&encoded)
	}
	_, err := d.Write(encoded.Bytes())
	must.Succeed(d.t, err)
	return d
}

func label(on bool, text string) string {
	if on {
		return " " + text
	}
	return ""
}

// read describes the next packet.
func (d *device) read() string {
	p, err := packets.ReadPacket(d.in)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return "timeout"
	} else if err != nil {
		return "closed"
	}
	var detail string
	switch d.last = p; c := p.Content.(type) {
	case *publish:
		return fmt.Sprint(c.Topic, "=", string(c.Payload), " q", c.QoS, label(c.Retain, "retained"), label(c.Duplicate, "dup"))
	case *packets.Connack:
		detail = fmt.Sprintf(" %x%s", c.ReasonCode, label(c.SessionPresent, "present"))
	case *packets.Puback:
		detail = fmt.Sprintf(" %x", c.ReasonCode)
	case *packets.Pubrec:
		detail = fmt.Sprintf(" %x", c.ReasonCode)
	case *packets.Suback:
		detail = fmt.Sprintf(" %x", c.Reasons)
	case *packets.Unsuback:
		detail = fmt.Sprintf(" %x", c.Reasons)
	case *packets.Disconnect:
		detail = fmt.Sprintf(" %x", c.ReasonCode)
	}
	return p.PacketType() + detail
}

func (d *device) expect(all ...string) *device {
	d.t.Helper()
	for _, want := range all {
		equal(d.t, d.read(), want)
	}
	return d
}

func (d *device) message() *publish { return d.last.Content.(*publish) }

func (d *device) ack() *device { return d.send(&packets.Puback{PacketID: d.last.PacketID()}) }

func subscribe(o ...options) *packets.Subscribe {
	return &packets.Subscribe{PacketID: 1, Subscriptions: o}
}

func (d *device) subscribe(filter string, qos byte) *device {
	d.t.Helper()
	return d.send(subscribe(options{Topic: filter, QoS: qos})).expect(fmt.Sprint("SUBACK 0", qos))
}

func message(topic, payload string, qos byte) *publish {
	return &publish{Topic: topic, Payload: []byte(payload), QoS: qos, PacketID: 7, Properties: &properties{}}
}

func retained(topic, payload string) *publish {
	p := message(topic, payload, 1)
	p.Retain = true
	return p
}

// deliver publishes QoS 1 messages and waits for each acknowledgement.
func (d *device) deliver(all ...*publish) *device {
	d.t.Helper()
	for _, p := range all {
		if got := d.send(p).read(); got != "PUBACK 10" {
			equal(d.t, got, "PUBACK 0")
		}
	}
	return d
}

func (d *device) publish(topic string, payloads ...string) *device {
	d.t.Helper()
	for _, payload := range payloads {
		d.deliver(message(topic, payload, 1))
	}
	return d
}

// retain publishes a retained message, and returns when other clients can read it. RabbitMQ can send
// the PUBACK before it passes the message to its store, but handles the next packet only after that.
func (d *device) retain(topic, payload string) *device {
	d.t.Helper()
	return d.deliver(retained(topic, payload)).idle()
}

// idle checks that no packet precedes the response to a ping.
func (d *device) idle() *device {
	d.t.Helper()
	return d.send(&packets.Pingreq{}).expect("PINGRESP")
}

func (d *device) leave() {
	d.t.Helper()
	d.send(&packets.Disconnect{}).expect("closed").Close()
}
