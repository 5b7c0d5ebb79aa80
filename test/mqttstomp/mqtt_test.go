package mqttstomp

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func TestMQTT(t *testing.T) {
	t.Parallel()
	runScenarios(t, fireMQ(t), slices.Concat(mqttScenarios, deviceScenarios))
}

func TestMQTTInMemory(t *testing.T) {
	t.Parallel()
	runScenarios(t, fireMQIn(t, ""), slices.Concat(mqttScenarios, deviceScenarios))
}

// Each scenario has its own topics. RabbitMQ refuses a publish that reaches a queue which it is
// deleting for a client of the previous scenario.
var mqttScenarios = []scenario{
	{"wildcards and QoS", "", func(t *testing.T, b *target) {
		one, many := b.device(t, "").subscribe("w/+/c", 0), b.device(t, "").subscribe("w/#", 1)
		b.device(t, "").publish("w", "1").publish("w/b/c/d", "2").publish("w//c", "3").send(message("w/b/c", "4", 0))
		one.expect("w//c=3 q0", "w/b/c=4 q0")
		many.expect("w=1 q1", "w/b/c/d=2 q1", "w//c=3 q1", "w/b/c=4 q0")
	}},
	{"literal dots and stars", "RabbitMQ confuses them with slashes and wildcards", func(t *testing.T, b *target) {
		sub := b.device(t, "").subscribe("l/a.b", 0).subscribe("l/*", 0)
		b.device(t, "").publish("l/a/b", "no").publish("l/x", "no").publish("l/a.b", "1").publish("l/*", "2")
		sub.expect("l/a.b=1 q0", "l/*=2 q0")
	}},
	{"dollar topics", "RabbitMQ matches them", func(t *testing.T, b *target) {
		all, exact := b.device(t, "").subscribe("+/dollar", 0), b.device(t, "").subscribe("$app/#", 0)
		b.device(t, "").deliver(retained("$app/dollar", "1")).publish("app/dollar", "2")
		all.expect("app/dollar=2 q0").subscribe("+/dollar/#", 0).subscribe("$app/+", 0).expect("$app/dollar=1 q0 retained")
		exact.expect("$app/dollar=1 q0")
	}},
	{"reason codes", "", func(t *testing.T, b *target) {
		d := b.device(t, "").send(message("nobody", "", 1)).expect("PUBACK 10").subscribe("u", 1)
		d.send(&packets.Unsubscribe{PacketID: 2, Topics: []string{"u", "unknown"}}).expect("UNSUBACK 0011")
		d.send(message("u", "", 1)).expect("PUBACK 10")
	}},
	{"QoS 2 across reconnections", "RabbitMQ has no QoS 2", func(t *testing.T, b *target) {
		sub := b.device(t, "two-sub", persistent).subscribe("two", 2)
		b.device(t, "two-pub", persistent).send(message("two", "x", 2)).expect("PUBREC 0").leave()
		again := message("two", "x", 2)
		again.Duplicate = true
		pub := b.resume(t, "two-pub").send(again).expect("PUBREC 0").send(&packets.Pubrel{PacketID: 7}).expect("PUBCOMP")
		id := sub.expect("two=x q2").last.PacketID()
		sub = b.resume(t, "two-sub").expect("two=x q2 dup")
		equal(t, sub.last.PacketID(), id)
		sub.send(&packets.Pubrec{PacketID: id}).expect("PUBREL")
		sub = b.resume(t, "two-sub").expect("PUBREL").send(&packets.Pubcomp{PacketID: id})
		pub.publish("two", "next")
		sub.expect("two=next q1")
	}},
	{"persistent session", "", func(t *testing.T, b *target) {
		sub := b.device(t, "kept", persistent).subscribe("p", 1)
		pub := b.device(t, "").publish("p", "unacked")
		sub.expect("p=unacked q1").leave()
		pub.publish("p", "offline")
		b.resume(t, "kept").expect("p=unacked q1 dup").ack().expect("p=offline q1").ack().leave()
		b.device(t, "kept").leave()
		pub.send(message("p", "", 1)).expect("PUBACK 10")
	}},
	{"retries keep their packet identifier", "RabbitMQ assigns new ones", func(t *testing.T, b *target) {
		sub := b.device(t, "retry", persistent).subscribe("retry", 1)
		b.device(t, "").publish("retry", "1", "2")
		id := sub.expect("retry=1 q1").ack().expect("retry=2 q1").last.PacketID()
		sub.leave()
		equal(t, b.resume(t, "retry").expect("retry=2 q1 dup").last.PacketID(), id)
	}},
	{"takeover", "mosquitto 2.0.11 closes without DISCONNECT", func(t *testing.T, b *target) {
		watch, old := b.device(t, "").subscribe("taken", 0), b.device(t, "twin", will("taken", 0)).subscribe("twin", 0)
		next := b.device(t, "twin")
		old.expect("DISCONNECT 8e", "closed")
		watch.expect("taken=gone q0")
		next.subscribe("twin", 0)
	}},
	{"wills", "", func(t *testing.T, b *target) {
		watch := b.device(t, "").subscribe("will/#", 0)
		b.device(t, "", will("will/polite", 0)).leave()
		b.device(t, "", will("will/asked", 0)).send(&packets.Disconnect{ReasonCode: 4})
		watch.expect("will/asked=gone q0")
		b.device(t, "back", persistent, will("will/back", 1000)).subscribe("back", 1).Close()
		b.resume(t, "back").leave()
		b.device(t, "late", persistent, will("will/late", 1)).Close()
		watch.expect("will/late=gone q0")
	}},
	{"session and message expiry", "mosquitto 2.0.11 and RabbitMQ use separate timers for these", func(t *testing.T, b *target) {
		b.device(t, "patient", persistent).subscribe("ttl/#", 1).leave()
		brief, lasting := retained("ttl/brief", "1"), retained("ttl/lasting", "2")
		brief.Properties.MessageExpiry, lasting.Properties.MessageExpiry = new(uint32(1)), new(uint32(500))
		watch := b.device(t, "").deliver(brief, lasting).subscribe("expired", 0)
		b.device(t, "short", expiry(2), will("expired", 1000)).Close()
		watch.expect("expired=gone q0").subscribe("ttl/#", 0).expect("ttl/lasting=2 q0 retained")
		b.device(t, "short", persistent)
		for _, d := range []*device{watch, b.resume(t, "patient").expect("ttl/lasting=2 q1")} {
			if left := *d.message().Properties.MessageExpiry; left > 498 || left < 400 {
				t.Errorf("%d seconds left", left)
			}
		}
	}},
	{"keep-alive", "", func(t *testing.T, b *target) {
		watch := b.device(t, "").subscribe("silent", 0)
		b.device(t, "", will("silent", 0), func(c *packets.Connect) { c.KeepAlive = 1 })
		watch.expect("silent=gone q0")
	}},
	{"retained with wildcards", "RabbitMQ sends none", func(t *testing.T, b *target) {
		b.device(t, "").deliver(retained("r", "0"), retained("r/a", "old"), retained("r/a", "1"), retained("r/b", "2"), retained("r/b", ""), retained("r/c/d", "3"))
		sub := b.device(t, "").subscribe("r/#", 0)
		got := []string{sub.read(), sub.read(), sub.read()}
		slices.Sort(got)
		equal(t, strings.Join(got, ","), "r/a=1 q0 retained,r/c/d=3 q0 retained,r=0 q0 retained")
		sub.subscribe("r/+", 1).expect("r/a=1 q1 retained").idle()
	}},
	{"subscription options", "", func(t *testing.T, b *target) {
		pub := b.device(t, "").retain("o", "old")
		request := subscribe(options{Topic: "o", NoLocal: true, RetainAsPublished: true, RetainHandling: 1})
		request.Properties = &properties{SubscriptionIdentifier: new(300)}
		sub := b.device(t, "").send(request).expect("SUBACK 00", "o=old q0 retained").send(request).expect("SUBACK 00")
		other := b.device(t, "").send(subscribe(options{Topic: "o", RetainHandling: 2})).expect("SUBACK 00")
		sub.publish("o", "own")
		pub.deliver(retained("o", "new"))
		equal(t, *sub.expect("o=new q0 retained").message().Properties.SubscriptionIdentifier, 300)
		other.expect("o=own q0", "o=new q0")
	}},
	{"overlapping subscriptions", "mosquitto and RabbitMQ send a copy for each", func(t *testing.T, b *target) {
		sub := b.device(t, "").subscribe("over/#", 0).subscribe("over/+", 1)
		b.device(t, "").publish("over/a", "1").publish("over", "2")
		sub.expect("over/a=1 q1", "over=2 q0")
	}},
	{"shared subscriptions", "RabbitMQ has none", func(t *testing.T, b *target) {
		pub := b.device(t, "")
		first, second := b.device(t, "").subscribe("$share/g/job/+", 1).idle(), b.device(t, "").subscribe("$share/g/job/+", 1).idle()
		other := b.device(t, "").subscribe("$share/h/job/+", 0)
		pub.publish("job/a", "1", "2")
		x, y := first.read(), second.read()
		equal(t, min(x, y)+","+max(x, y), "job/a=1 q1,job/a=2 q1")
		other.expect("job/a=1 q0", "job/a=2 q0").leave()
		first.ack().leave()
		second.ack().send(&packets.Unsubscribe{PacketID: 2, Topics: []string{"$share/g/job/+"}}).expect("UNSUBACK 00")
		pub.send(message("job/a", "", 1)).expect("PUBACK 10")
	}},
	{"shared subscriptions get no retained messages", "mosquitto 2.0.11 sends them; RabbitMQ has none", func(t *testing.T, b *target) {
		b.device(t, "").deliver(retained("task", "old")).subscribe("$share/g/task", 0).send(message("task", "new", 0)).expect("task=new q0")
	}},
	{"properties", "", func(t *testing.T, b *target) {
		sub, pub := b.device(t, "").subscribe("props", 1), b.device(t, "")
		for _, text := range []string{"short", strings.Repeat("long", 100), "x-mqtt-retain", "CC"} {
			p := message("props", "ü", 1)
			p.Properties = &properties{
				PayloadFormat: new(byte(1)), ContentType: text, ResponseTopic: "a.b/*/" + text, CorrelationData: []byte("\xff" + text),
				User: []packets.User{{Key: "z", Value: "1"}, {Key: text, Value: text}, {Key: "z", Value: ""}},
			}
			pub.deliver(p)
			equal(t, sub.expect("props=ü q1").message().Properties.String(), p.Properties.String())
		}
	}},
	{"topic aliases", "mosquitto 2.0.11 sends none", func(t *testing.T, b *target) {
		sub := b.device(t, "", func(c *packets.Connect) { c.Properties.TopicAliasMaximum = new(uint16(1)) }).subscribe("alias/+", 1)
		first, second := message("alias/a", "1", 1), message("", "2", 1)
		first.Properties.TopicAlias, second.Properties.TopicAlias = new(uint16(3)), new(uint16(3))
		b.device(t, "").deliver(first, second).publish("alias/b", "3")
		sub.expect("alias/a=1 q1", "=2 q1", "alias/b=3 q1")
	}},
	{"Maximum Packet Size", "mosquitto 2.0.11 counts the skipped message as in flight", func(t *testing.T, b *target) {
		sub := b.device(t, "limits", window(1), func(c *packets.Connect) { c.Properties.MaximumPacketSize = new(uint32(100)) }).subscribe("small", 1)
		b.device(t, "").publish("small", strings.Repeat("x", 100), "1")
		sub.expect("small=1 q1").leave()
	}},
	{"Receive Maximum", "", func(t *testing.T, b *target) {
		sub := b.device(t, "", window(1)).subscribe("few", 1)
		b.device(t, "").publish("few", "1", "2")
		id := sub.expect("few=1 q1").last.PacketID()
		sub.idle().send(&packets.Puback{PacketID: id}).expect("few=2 q1")
	}},
	{"AMQP 0-9-1", "mosquitto has no AMQP", func(t *testing.T, b *target) {
		tap, sub, p := b.tap(t, "up.*"), b.device(t, "").subscribe("down/+", 1), message("up/a", "1", 1)
		p.Properties = &properties{ContentType: "text/plain", ResponseTopic: "down/a", CorrelationData: []byte("id"), MessageExpiry: new(uint32(90)), User: []packets.User{{Key: "k", Value: "v"}}}
		sub.deliver(p)
		d := must.Receive(t, tap)
		equal(t, fmt.Sprintln(d.RoutingKey, d.DeliveryMode, d.ContentType, d.CorrelationId, d.Expiration, d.Headers["k"], d.Headers["x-reply-to-topic"]), "up.a 2 text/plain id 90000 v down.a\n")
		must.Succeed(t, b.channel(t).Publish("amq.topic", "down.a", false, false, amqp.Publishing{DeliveryMode: 2, CorrelationId: "id", Headers: amqp.Table{"n": -5}, Body: []byte("2")}))
		got := sub.expect("down/a=2 q1").message().Properties
		equal(t, fmt.Sprint(string(got.CorrelationData), got.User), "id[{n -5}]")
	}},
	{"Paho for MQTT 3.1 and 3.1.1", "", func(t *testing.T, b *target) {
		for version, url := range map[uint]string{3: "tcp://" + b.mqtt, 4: "ws://" + b.webMQTT + "/ws"} {
			if b.name == "mosquitto" {
				url = "tcp://" + b.mqtt
			}
			c, got := paho3.NewClient(paho3.NewClientOptions().AddBroker(url).SetProtocolVersion(version).SetClientID(fmt.Sprint("v", version))), make(chan string, 1)
			wait(t, c.Connect())
			wait(t, c.Subscribe("paho3", b.maxQoS(), func(_ paho3.Client, m paho3.Message) { got <- fmt.Sprint(m.Qos(), string(m.Payload())) }))
			for qos := range b.maxQoS() + 1 {
				body := strings.Repeat("0123456789", 1+200_000*int(qos%2))
				wait(t, c.Publish("paho3", qos, false, body))
				equal(t, must.Receive(t, got), fmt.Sprint(qos, body))
			}
			c.Disconnect(5000)
		}
	}},
	{"Paho for MQTT 5", "", func(t *testing.T, b *target) {
		got := make(chan byte, 1)
		c := paho.NewClient(paho.ClientConfig{Conn: dial(t, b.mqtt), OnPublishReceived: []func(paho.PublishReceived) (bool, error){
			func(r paho.PublishReceived) (bool, error) { got <- r.Packet.QoS; return true, nil },
		}})
		ack, err := c.Connect(t.Context(), &paho.Connect{CleanStart: true, KeepAlive: 60})
		must.Succeed(t, err)
		defer c.Disconnect(&paho.Disconnect{})
		equal(t, ack.Properties.AssignedClientID != "", true)
		_, err = c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "paho5", QoS: 2}}})
		must.Succeed(t, err)
		for qos := range b.maxQoS() + 1 {
			_, err = c.Publish(t.Context(), &paho.Publish{Topic: "paho5", QoS: qos})
			must.Succeed(t, err)
			equal(t, must.Receive(t, got), qos)
		}
	}},
}

func (b *target) maxQoS() byte {
	if b.name == "RabbitMQ" {
		return 1
	}
	return 2
}

func wait(t testing.TB, token paho3.Token) {
	t.Helper()
	must.Receive(t, token.Done())
	must.Succeed(t, token.Error())
}
