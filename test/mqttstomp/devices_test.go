package mqttstomp

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

// rawClient sends the packets of any version, which need not be valid.
type rawClient struct {
	t *testing.T
	io.ReadWriter
	level byte
}

func text(s string) string { return string(binary.BigEndian.AppendUint16(nil, uint16(len(s)))) + s }

// packet puts the empty properties of version 5 between head and tail.
func (c rawClient) packet(first byte, head, tail string) string {
	if c.level == 5 {
		head += "\x00"
	}
	return string(binary.AppendUvarint([]byte{first}, uint64(len(head+tail)))) + head + tail
}

func (b *target) raw(t *testing.T, level, flags byte) rawClient {
	c, name := rawClient{t, dial(t, b.mqtt), level}, "MQTT"
	if level&0x7F == 3 {
		name = "MQIsdp"
	}
	io.WriteString(c, c.packet(0x10, text(name)+string([]byte{level, flags, 0, 60}), text(fmt.Sprint("raw", level, flags))))
	header := c.read(2)
	equal(t, header[:1]+c.read(int(header[1]))[:2], "\x20\x00\x00")
	return c
}

func (c rawClient) read(n int) string {
	b := make([]byte, n)
	_, err := io.ReadFull(c, b)
	must.Succeed(c.t, err)
	return string(b)
}

func (c rawClient) call(request, response string) {
	c.t.Helper()
	io.WriteString(c, request)
	equal(c.t, c.read(len(response)), response)
}

const ping, pong = "\xc0\x00", "\xd0\x00"

// subscribeAll returns the reason codes.
func (d *device) subscribeAll(qos byte, filters ...string) string {
	request := subscribe()
	for _, filter := range filters {
		request.Subscriptions = append(request.Subscriptions, options{Topic: filter, QoS: qos})
	}
	d.send(request).read()
	return string(d.last.Content.(*packets.Suback).Reasons)
}

func numbered(format string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf(format, i))
	}
	return all
}

var deviceScenarios = []scenario{
	{"harmless flags", "", func(t *testing.T, b *target) {
		for _, level := range []byte{3, 4, 5} {
			c := b.raw(t, level, 0x02)
			c.call(c.packet(0x38, text("dup"), "x")+"\x42\x02\x00\x01"+"\xc2\x00", pong)
		}
		for _, flags := range []byte{0x0A, 0x22, 0x03} { // will QoS, will retain, reserved
			b.raw(t, 3, flags).call(ping, pong)
		}
	}},
	{"each SUBSCRIBE gets the retained message", "", func(t *testing.T, b *target) {
		b.device(t, "").retain("again", "online")
		for _, level := range []byte{3, 4, 5} {
			c := b.raw(t, level, 0x02)
			io.WriteString(c, strings.Repeat(c.packet(0x82, "\x00\x01", text("again")+"\x00"), 3))
			suback, message := c.packet(0x90, "\x00\x01", "\x00"), c.packet(0x31, text("again"), "online")
			equal(t, strings.Count(c.read(3*len(suback+message)), message), 3)
			c.call(ping, pong)
		}
	}},
	{"bridge", "RabbitMQ refuses it", func(t *testing.T, b *target) {
		for _, level := range []byte{0x83, 0x84} {
			c, topic := b.raw(t, level, 0x02), fmt.Sprint("bridged/", level)
			c.call(c.packet(0x82, "\x00\x01", text(topic)+"\x00"), "\x90\x03\x00\x01\x00")
			c.call(c.packet(0x32, text(topic)+"\x00\x02", "own"), "\x40\x02\x00\x02")
			b.device(t, "").deliver(retained(topic, "state"))
			c.call("", c.packet(0x31, text(topic), "state"))
		}
	}},
	{"long names", "", func(t *testing.T, b *target) {
		topic, id := "long/"+strings.Repeat("ü", 2500), strings.Repeat("i", 300)
		sub := b.device(t, id).subscribe(topic, 1)
		b.device(t, "").publish(topic+"x", "no").publish(topic, "1").leave()
		b.device(t, "", will(topic, 0)).Close()
		sub.expect(topic+"=1 q1", topic+"=gone q0")
	}},
}

func TestManySubscriptions(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	filters := numbered("home/sensor/%d/+", 8000)
	d := b.device(t, "home", persistent)
	for _, part := range [][]string{filters[:500], filters[500:]} {
		equal(t, d.subscribeAll(1, part...), strings.Repeat("\x01", len(part)))
	}
	b.process.Crash(t)
	b.device(t, "").publish("home/sensor/7999/state", "on")
	d = b.resume(t, "home").expect("home/sensor/7999/state=on q1").ack()
	d.send(&packets.Unsubscribe{PacketID: 2, Topics: filters}).expect("UNSUBACK " + strings.Repeat("00", len(filters)))
	d.send(message("home/sensor/0/state", "", 1)).expect("PUBACK 10")
}

func TestSubscriptionsCannotFillTheMemory(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	b := fireMQ(t, "--memory-limit", "256MiB")
	deep := numbered("%d"+strings.Repeat("/", 20_000), 20) // 4 MB each
	d := b.device(t, "")
	equal(t, d.subscribeAll(0, deep...), strings.Repeat("\x00", 8)+strings.Repeat("\x97", 12))
	b.device(t, "").subscribe("other", 0)
	d.subscribe(deep[0], 1).send(&packets.Unsubscribe{PacketID: 2, Topics: deep[:1]}).expect("UNSUBACK 00").subscribe(deep[8], 0)

	reasons := d.subscribeAll(0, slices.Repeat([]string{"a"}, 100_000)...)
	equal(t, reasons[:8000]+reasons[99_999:], strings.Repeat("\x00", 8000)+"\x97")
}

func TestFullLengthNames(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	fill := func(start, end string) string { return start + strings.Repeat("x", 65535-len(start+end)) + end }
	topic, id := fill("full/", "/a.b"), fill("", "1")
	tap, wrong := b.tap(t, "full.#"), b.device(t, "").subscribe("full/+", 0) // it matches the first 255 bytes
	b.device(t, id, persistent).subscribe(topic, 2).leave()
	b.device(t, fill("", "2"), persistent).subscribe(fill("$share/", "/full/#"), 1).leave()
	pub := b.device(t, fill("", "3"), persistent, will(topic, 0), func(c *packets.Connect) { c.WillQOS = 1 })
	pub.deliver(retained(topic, "1")).send(message(topic, "2", 2)).expect("PUBREC 0")
	pub.send(message(fill("nobody", ""), "", 1)).expect("PUBACK 10")
	equal(t, must.Receive(t, tap).RoutingKey, "full."+topic[5:255])
	pub.publish("full/end", "")
	wrong.expect("full/end= q0")

	b.process.Crash(t)
	d := b.resume(t, id)
	contains(t, d.read()+d.read()+d.read(), topic+"=1 q1", topic+"=2 q2", topic+"=gone q1")
	contains(t, b.resume(t, fill("", "2")).read(), topic+"=1 q1")
	b.device(t, "").subscribe("full/+/a.b", 0).expect(topic + "=1 q0 retained")
	b.api(t, "POST", "/api/definitions", b.api(t, "GET", "/api/definitions", ""))

	b.addUser(t, "ends", ".*")
	b.api(t, "PUT", "/api/topic-permissions/%2F/ends", `{"exchange":"amq.topic","write":"\\.ok$","read":"\\.ok$"}`)
	ends, allowed := as("ends", "p"), fill("", "/ok")
	refused := fill(strings.Repeat("x", 252)+"/ok", "") // its first 255 bytes are allowed
	d = b.device(t, "", ends, will(allowed, 0))
	equal(t, d.subscribeAll(0, allowed, refused), "\x00\x87")
	d.send(message(allowed, "1", 0)).expect(allowed + "=1 q0")
	watcher := b.device(t, "").subscribe(refused, 0)
	b.device(t, "", ends, will(refused, 0)).send(&packets.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}).expect("closed")
	watcher.send(message(refused, "no will", 0)).expect(refused + "=no will q0")
	for qos := range byte(3) {
		b.device(t, "", ends).send(message(refused, "", qos)).expect("DISCONNECT 87")
	}
}

// addUser creates a user with the password "p", who may read and write everything.
func (b *target) addUser(t *testing.T, name, configure string) {
	b.api(t, "PUT", "/api/users/"+name, `{"password":"p","tags":""}`)
	b.api(t, "PUT", "/api/permissions/%2F/"+name, fmt.Sprintf(`{"configure":%q,"write":".*","read":".*"}`, configure))
}

// rabbitMQMapping also runs against RabbitMQ.
func rabbitMQMapping(t *testing.T, b *target) {
	tap, sub := b.tap(t, "plant.#"), b.device(t, "").subscribe("plant.cmd.lamp", 0).subscribe("star/*", 0)
	pub := b.device(t, "").deliver(retained("plant.v1.0/temp", "1")).publish("star/x", "2")
	equal(t, must.Receive(t, tap).RoutingKey, "plant.v1.0.temp")
	sub.expect("star/x=2 q0")
	must.Succeed(t, b.channel(t).Publish("amq.topic", "plant.cmd.lamp", false, false, amqp.Publishing{Body: []byte("on")}))
	sub.expect("plant/cmd/lamp=on q0")
	pub.subscribe("plant/v1.0/temp", 0).expect("plant/v1/0/temp=1 q0 retained")
}

func TestRabbitMQMapping(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--mqtt-topic-mapping", "rabbitmq")
	rabbitMQMapping(t, b)
	d := b.device(t, "").subscribe("a.b", 0).subscribe("a/b", 0)
	d.send(&packets.Unsubscribe{PacketID: 2, Topics: []string{"a/b"}}).expect("UNSUBACK 00")
	d.send(message("a.b", "1", 0)).expect("a/b=1 q0")
}

func TestMappingChanges(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--mqtt-topic-mapping", "lossless")
	pub := b.device(t, "")
	restart := func(mapping string) *device {
		pub.leave()
		b.process.Stop(t)
		b.process.Options.Flags[1] = mapping
		b.process.Start(t)
		return b.device(t, "")
	}
	b.device(t, "own", persistent).subscribe("v1.0/#", 1).subscribe("both.x", 1).subscribe("both/x", 1).leave()
	b.device(t, "shared", persistent).subscribe("$share/g/v1.0/#", 1).leave()
	pub.publish("v1.0/a", "1").deliver(retained("r.a", "dot"), retained("r/a", "slash"), retained("s.a", "old"), retained("s/a", "old"))

	pub = restart("rabbitmq").publish("v1.0/a", "2").deliver(retained("t.a", "new"), retained("s.a", ""))
	pub.subscribe("r.a", 0).expect("r/a=slash q0 retained")
	for _, id := range []string{"own", "shared"} {
		b.resume(t, id).expect("v1/0/a=1 q1").ack().expect("v1/0/a=2 q1").ack().leave()
	}
	pub.publish("v1.0/a", "3")

	pub = restart("lossless").publish("v1.0/a", "4").send(message("v1/0/a", "", 1)).expect("PUBACK 10")
	pub.publish("both.x", "5").publish("both/x", "6")
	b.resume(t, "own").expect("v1.0/a=3 q1", "v1.0/a=4 q1", "both.x=5 q1", "both/x=6 q1")
	b.resume(t, "shared").expect("v1.0/a=3 q1", "v1.0/a=4 q1")
	pub.subscribe("#", 0).expect("r.a=dot q0 retained", "r/a=slash q0 retained", "t.a=new q0 retained").idle()
}

func TestUserWithQoS0Queues(t *testing.T) {
	t.Parallel()
	b, sensor := fireMQ(t), as("sensor", "p")
	b.addUser(t, "sensor", "^mqtt-subscription-.*qos0$")
	b.device(t, "", sensor).subscribe("q", 0).send(message("q", "1", 0)).expect("q=1 q0")
	equal(t, b.device(t, "kept", sensor, persistent).subscribe("q", 0).subscribeAll(1, "q", "r"), "\x87\x87")
	b.process.Crash(t)
	b.device(t, "").publish("q", "2")
	b.resume(t, "kept", sensor).expect("q=2 q0").leave()
	b.device(t, "kept", sensor).send(message("q", "", 1)).expect("PUBACK 10")
}

func TestDelayProperty(t *testing.T) {
	t.Parallel()
	b, delay := fireMQ(t), []packets.User{{Key: "x-delay", Value: "2000"}}
	sub, start := b.device(t, "").subscribe("later", 0), time.Now()
	pub := b.device(t, "", will("later", 0), func(c *packets.Connect) { c.WillProperties.User = delay })
	for qos := range byte(3) {
		p := message("later", fmt.Sprint(qos), qos)
		p.Properties.User = delay
		pub.send(p)
	}
	pub.expect("PUBACK 0", "PUBREC 0").Close()
	for _, payload := range []string{"0", "1", "2", "gone"} {
		sub.expect("later=" + payload + " q0")
		equal(t, time.Since(start) > 1900*time.Millisecond, true)
		equal(t, fmt.Sprint(sub.message().Properties.User), "[{x-delay -2000}]")
	}
}

func TestSystemTopics(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--mqtt-sys-interval", "20ms")
	tap, all := b.tap(t, "#"), b.device(t, "").subscribe("#", 0)
	monitor := b.device(t, "").subscribe("$SYS/+/clients/connected", 0).expect("$SYS/broker/clients/connected=2 q0 retained")
	pub := b.device(t, "")
	monitor.expect("$SYS/broker/clients/connected=3 q0")
	contains(t, pub.subscribe("$SYS/broker/uptime", 1).read(), "$SYS/broker/uptime=", " seconds q0 retained")
	all.send(message("first", "", 0)).expect("first= q0")
	equal(t, must.Receive(t, tap).RoutingKey, "first")
	b.device(t, "").publish("$SYS/broker/connection/site/state", "1").send(message("$SYS/broker/uptime", "0", 1)).expect("DISCONNECT 87")

	b.addUser(t, "sensor", ".*")
	b.api(t, "PUT", "/api/topic-permissions/%2F/sensor", `{"exchange":"amq.topic","write":"","read":"^\\$SYS\\.broker\\.version$"}`)
	sensor := b.device(t, "", as("sensor", "p"))
	equal(t, sensor.subscribeAll(0, "$SYS/#", "$SYS/broker/version"), "\x87\x00")
	contains(t, sensor.read(), "$SYS/broker/version=FireMQ version ")
}
