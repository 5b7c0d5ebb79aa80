package mqttstomp

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

func TestInvalidMQTTPackets(t *testing.T) {
	t.Parallel()
	b := fireMQIn(t, "", "--max-message-size", "1MiB")
	bystander := b.device(t, "").subscribe("#", 0)
	for _, c := range [][3]string{
		{"reserved type", "\x00\x00", "81"},
		{"long length", "\x30\xff\xff\xff\xff\x01", "81"},
		{"too large", "\x30\xff\xff\xff\x7f", "95"},
		{"QoS 3", "\x36\x06\x00\x01a\x00\x01\x00", "81"},
		{"identifier 0", "\x32\x06\x00\x01a\x00\x00\x00", "82"},
		{"wildcard in a topic", "\x30\x04\x00\x01+\x00", "90"},
		{"invalid UTF-8", "\x30\x04\x00\x01\xff\x00", "81"},
		{"alias 17", "\x30\x07\x00\x01a\x03\x23\x00\x11", "94"},
		{"unknown alias", "\x30\x06\x00\x00\x03\x23\x00\x01", "82"},
		{"repeated property", "\x30\x08\x00\x01a\x04\x01\x01\x01\x01", "82"},
		{"SUBSCRIBE flags", "\x80\x07\x00\x01\x00\x00\x01a\x00", "81"},
		{"no filter", "\x82\x03\x00\x01\x00", "82"},
		{"misplaced wildcard", "\x82\x09\x00\x01\x00\x00\x03#/a\x00", "81"},
		{"shared No Local", "\x82\x10\x00\x01\x00\x00\x0a$share/g/a\x04", "82"},
		{"second CONNECT", "\x10\x00", "82"},
		{"late session expiry", "\xe0\x07\x00\x05\x11\x00\x00\x00\x01", "82"},
	} {
		t.Run(c[0], func(t *testing.T) {
			b.open(t, "").send(message("before", "", 1), strings.NewReader(c[1]), message("after", "", 0)).
				expect("CONNACK 0", "PUBACK 0", "DISCONNECT "+c[2], "closed")
		})
		bystander.expect("before= q0")
	}
	for request, want := range map[string]string{
		"GET / HTTP/1.1\r\n":                                             "",
		"\x10\xff\xff\x7f":                                               "",
		"\x10\x0c\x00\x04MQTT\x06\x02\x00\x00\x00\x00":                   "\x20\x02\x00\x01",
		"\x10\x0c\x00\x04MQTT\x04\x00\x00\x00\x00\x00":                   "\x20\x02\x00\x02",
		"\x10\x12\x00\x04MQTT\x04\xc2\x00\x00\x00\x00\x00\x01u\x00\x01p": "\x20\x02\x00\x04",
	} {
		equal(t, exchange(t, b.mqtt, request), want)
	}
	must.Succeed(t, b.channel(t).Publish("amq.topic", "a+#.\xff", false, false, amqp.Publishing{Headers: amqp.Table{"bad": "\xff", "table": amqp.Table{}, "ok": true}}))
	equal(t, fmt.Sprint(bystander.expect("a__/_= q0").message().Properties.User), "[{ok true}]")
}

// exchange returns all that the broker sends until it closes the connection.
func exchange(t *testing.T, address, request string) string {
	c := dial(t, address)
	io.WriteString(c, request)
	response, err := io.ReadAll(c)
	must.Succeed(t, err)
	return string(response)
}

func TestWebSocketUpgrade(t *testing.T) {
	t.Parallel()
	b := fireMQIn(t, "")
	const upgrade = "GET /ws HTTP/1.1\r\nHost: mq.example:15675\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
	for request, want := range map[string]string{
		"GET / HTTP/1.1\r\nHost: a\r\n\r\n":               "HTTP/1.1 426",
		"GET /" + strings.Repeat("a", 20_000):             "HTTP/1.1 426",
		upgrade + "Origin: https://other.example\r\n\r\n": "--ws-origins",
		upgrade + "Sec-WebSocket-Protocol: chat\r\n\r\n":  "HTTP/1.1 400",
		upgrade + "\r\n\x82\x00":                          "\x88\x02\x03\xea", // not masked
		upgrade + "Origin: https://mq.example\r\n\r\n\x89\x81\x00\x00\x00\x00x\x88\x80\x00\x00\x00\x00": "\x8a\x01x\x88\x02\x03\xe8",
	} {
		contains(t, exchange(t, b.webMQTT, request), want)
	}
	const anonymous = "\r\n\x82\x90\x00\x00\x00\x00\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00\xe0\x00"
	contains(t, exchange(t, b.webMQTT, upgrade+anonymous), "\x20\x02\x00\x00")
	contains(t, exchange(t, b.webMQTT, upgrade+"X-Forwarded-For: 192.0.2.1\r\n"+anonymous), "\x20\x02\x00\x04")

	b = fireMQIn(t, "", "--web-mqtt-origins", "https://app.example")
	contains(t, exchange(t, b.webMQTT, upgrade+"Origin: https://app.example\r\n"+anonymous), "HTTP/1.1 101")
	contains(t, exchange(t, b.webMQTT, upgrade+"Origin: https://other.example\r\n\r\n"), "HTTP/1.1 403")
}

func TestMQTTLimits(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--mqtt-max-sessions", "1", "--mqtt-max-subscriptions", "1", "--mqtt-max-retained", "2KiB", "--mqtt-max-session-expiry", "10m")
	d := b.device(t, "only", persistent)
	equal(t, *d.last.Content.(*packets.Connack).Properties.SessionExpiryInterval, 600)
	b.open(t, "second", persistent).expect("CONNACK 97", "closed")
	d.send(subscribe(options{Topic: "$share/g"}, options{Topic: "full", QoS: 2}, options{Topic: "b"})).expect("SUBACK 8f0297").leave()

	half := strings.Repeat("x", 1000)
	pub := b.device(t, "").deliver(retained("one", half), retained("one", half))
	pub.send(retained("two", half), retained("one", half+half)).expect("PUBACK 97", "PUBACK 97")
	b.device(t, "").subscribe("#", 0).expect("one=" + half + " q0 retained").leave()
	pub.deliver(retained("one", ""), retained("two", half))

	b.api(t, "PUT", "/api/policies/%2F/cap", `{"pattern":"^mqtt-","definition":{"max-length":1,"overflow":"reject-publish"}}`)
	pub.publish("full", "1").send(message("full", "2", 1), message("full", "3", 2)).expect("PUBACK 97", "PUBREC 97")
	contains(t, b.api(t, "GET", "/metrics", ""), "firemq_mqtt_offline_sessions 1\n", "firemq_mqtt_retained_messages 1\n",
		`rabbitmq_global_messages_received_total{protocol="mqtt50"} 7`)
	contains(t, b.api(t, "GET", "/api/connections", ""), `"protocol":"MQTT 5-0"`, `"client_id"`)
	b.api(t, "DELETE", "/api/queues/%2F/mqtt-subscription-onlyqos1", "")
	d = b.device(t, "only", persistent).subscribe("x", 0)
	b.api(t, "DELETE", "/api/queues/%2F/mqtt-subscription-onlyqos1", "")
	d.expect("DISCONNECT 98")
}

func TestRetainedMessagesCannotFillTheMemory(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	b, body := fireMQ(t, "--memory-limit", "256MiB", "--fsync=false"), strings.Repeat("x", 1<<20)
	pub := b.device(t, "")
	for i := range 31 {
		pub.deliver(retained(fmt.Sprint(i), body))
	}
	pub.send(retained("last", body)).expect("PUBACK 97").deliver(retained("0", ""), retained("last", body))
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.api(t, "PUT", "/api/vhosts/fleet", "{}")
	b.api(t, "PUT", "/api/users/car", `{"password":"p","tags":""}`)
	car, admin := as("fleet:car", "p"), as("fleet:guest", "guest")
	b.open(t, "car1", car).expect("CONNACK 87")
	b.open(t, "car1", as("fleet:car", "wrong")).expect("CONNACK 86")
	const own = `"^(amq.topic|mqtt-subscription-(car|#).*|stomp-.*)$"`
	b.api(t, "PUT", "/api/permissions/fleet/car", `{"configure":`+own+`,"write":`+own+`,"read":`+own+`}`)
	b.api(t, "PUT", "/api/topic-permissions/fleet/car", `{"exchange":"amq.topic","write":"^car\\.{client_id}$","read":"^car\\.{client_id}$"}`)

	office := b.device(t, "office", admin, persistent).subscribe("#", 0)
	b.open(t, "office", car).expect("CONNACK 87")
	b.device(t, "car1", car, will("car/car2", 0)).Close() // the office must not get this will
	b.device(t, "#", car).send(subscribe(options{Topic: "car/#"})).expect("SUBACK 87")
	for _, forbidden := range []*publish{message("car/car2", "", 0), message("car/car2", "", 1), message("car/car2", "", 2), retained("car/car2", "x")} {
		b.device(t, "car1", car).send(forbidden).expect("DISCONNECT 87")
	}
	b.device(t, "car1", car, persistent).deliver(retained("car/car1", "mine")).
		send(subscribe(options{Topic: "car/+"}, options{Topic: "$share/g/car/car1"}, options{Topic: "car/car1"})).
		expect("SUBACK 878700", "car/car1=mine q0 retained").leave()
	office.expect("car/car1=mine q0")
	for _, frame := range []string{"SEND|destination:/topic/x", "SUBSCRIBE|id:1|destination:/topic/#", "SEND|destination:/queue/q"} {
		b.session(t, "host:fleet|login:car|passcode:p").send(frame, "").expect("ERROR|message:access_refused")
	}
	b.api(t, "PUT", "/api/topic-permissions/fleet/car", `{"exchange":"amq.topic","write":"^$","read":"^$"}`)
	b.resume(t, "car1", car).send(message("car/car1", "", 1)).expect("DISCONNECT 87")
	b.resume(t, "car1", admin)

	b.api(t, "DELETE", "/api/vhosts/fleet", "")
	office.expect("DISCONNECT 98")
	b.api(t, "PUT", "/api/vhosts/fleet", "{}")
	b.device(t, "office", admin, persistent).subscribe("#", 0).send(message("new", "", 0)).expect("new= q0")

	b.api(t, "PUT", "/api/users/guest", `{"password":"changed","tags":"administrator"}`)
	b.open(t, "anonymous").expect("CONNACK 86")
	contains(t, exchange(t, b.stomp, "CONNECT\n\n\x00"), "Bad CONNECT")
}

func TestAlarmBlocksOnlyPublishers(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	sub := b.device(t, "").subscribe("alarm", 0)
	b.process.ForceMemoryAlarm(t, true)
	pub := b.device(t, "").send(message("alarm", "x", 1)).idle()
	sender := b.session(t, "").send("SEND|destination:/topic/alarm|receipt:r", "x")
	b.await(t, "/api/connections?columns=state&sort=state", `[{"state":"blocked"},{"state":"blocked"}`)
	sub.idle()
	b.open(t, "new", persistent).expect("CONNACK 97")
	b.process.ForceMemoryAlarm(t, false)
	pub.expect("PUBACK 0")
	sender.expect("RECEIPT")
	sub.expect("alarm=x q0", "alarm=x q0")
}

func TestManyRetainedMessagesPrecedeLiveOnes(t *testing.T) {
	t.Parallel()
	b, body := fireMQ(t, "--fsync=false"), strings.Repeat("x", 10_000)
	pub := b.device(t, "")
	for i := range 1000 {
		pub.deliver(retained(fmt.Sprintf("many/%03d", i), body))
	}
	subs := []*device{b.device(t, "").subscribe("many/#", 0), b.device(t, "slow", persistent, window(3)).subscribe("many/#", 1)}
	pub.publish("many/999", "live")
	for qos, sub := range subs {
		for i := range 1000 {
			if sub.expect(fmt.Sprintf("many/%03d=%s q%d retained", i, body, qos)); qos > 0 {
				sub.ack()
			}
		}
		sub.expect(fmt.Sprint("many/999=live q", qos))
	}
}

func TestConcurrentTakeovers(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.device(t, "same", persistent).subscribe("t", 1).leave()
	b.device(t, "").publish("t", "kept")
	var all []*device
	for range 30 {
		all = append(all, b.open(t, "same", persistent))
	}
	for _, d := range all {
		contains(t, d.read(), "CONNACK")
	}
	contains(t, b.resume(t, "same").read(), "t=kept q1")
	b.await(t, "/api/overview", `"connections":2,`)
}

func TestUserNameInTopicPermissions(t *testing.T) {
	t.Parallel()
	start := func(flags ...string) *target {
		b := fireMQ(t, flags...)
		for _, user := range []string{"a.b", "a%2Fb", "%2B", "%23", "*"} {
			b.api(t, "PUT", "/api/users/"+user, `{"password":"p","tags":""}`)
			b.api(t, "PUT", "/api/permissions/%2F/"+user, `{"configure":".*","write":".*","read":".*"}`)
			b.api(t, "PUT", "/api/topic-permissions/%2F/"+user,
				`{"exchange":"amq.topic","write":"^d\\.{username}\\.t$","read":"^d\\.{username}\\.t$"}`)
		}
		return b
	}
	allowed := func(b *target, user, id, topic string) {
		t.Helper()
		b.device(t, id, as(user, "p")).subscribe(topic, 0).send(message(topic, "", 0)).expect(topic + "= q0").leave()
	}
	refused := func(b *target, user, id, filter string) {
		t.Helper()
		d := b.device(t, id, as(user, "p")).send(subscribe(options{Topic: filter})).expect("SUBACK 87")
		if !strings.ContainsAny(filter, "+#") {
			d.send(message(filter, "", 1)).expect("DISCONNECT 87")
		}
	}

	b := start()
	for _, id := range []string{"plain", "with/slash"} {
		allowed(b, "a.b", id, "d/a.b/t")
		refused(b, "a.b", id, "d/a/b/t")
	}
	allowed(b, "*", "", "d/*/t")
	refused(b, "*", "", "d/+/t")
	for _, user := range []string{"a/b", "+", "#"} {
		for _, level := range []string{"a/b", "a.b", "+", "*", "{username}"} {
			refused(b, user, "", "d/"+level+"/t")
		}
	}

	// A connection keeps the mapping when permissions change.
	d := b.device(t, "", as("a.b", "p"))
	b.api(t, "PUT", "/api/topic-permissions/%2F/a.b", `{"exchange":"amq.topic","write":"^e\\.{username}\\.{client_id}$|^f\\.{username}$","read":""}`)
	d.publish("f/a.b", "").send(message("f/a/b", "", 1)).expect("DISCONNECT 87")
	b.device(t, "c.d", as("a.b", "p")).publish("e/a.b/c.d", "")
	b.device(t, "c/d", as("a.b", "p")).send(message("e/a.b/{client_id}", "", 1)).expect("DISCONNECT 87")

	// Other protocols and RabbitMQ's mapping insert the name unchanged.
	b.session(t, "login:a.b|passcode:p").call("SEND|destination:/topic/f.a.b", "")
	allowed(start("--mqtt-topic-mapping", "rabbitmq"), "a.b", "", "d/a/b/t")
}
