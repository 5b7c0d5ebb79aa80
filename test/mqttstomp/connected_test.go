package mqttstomp

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

// Devices stay connected when a queue is full or a permission is missing.

// roundTrip sends raw packets and checks the next bytes from the broker.
func roundTrip(t *testing.T, conn io.ReadWriter, request, want string) {
	t.Helper()
	_, err := io.WriteString(conn, request)
	must.Succeed(t, err)
	got := make([]byte, len(want))
	_, err = io.ReadFull(conn, got)
	must.Succeed(t, err)
	equal(t, string(got), want)
}

func TestFullQueueKeepsAnMQTT3PublisherConnected(t *testing.T) {
	t.Parallel()
	const connect = "\x10\x0d\x00\x04MQTT\x04\x00\x00\x00\x00\x01p" // a persistent session
	for _, qos := range []byte{1, 2} {
		publish := func(topic, id byte) string { return string([]byte{0x30 | qos<<1, 6, 0, 1, topic, 0, id, 'm'}) }
		ack := func(id byte) string { return string([]byte{0x30 + qos<<4, 2, 0, id}) }
		b := fireMQ(t)
		b.api(t, "PUT", "/api/policies/%2F/full", `{"pattern":"full","definition":{"max-length":2,"overflow":"reject-publish"}}`)
		b.device(t, "full", persistent).subscribe("a", 2).subscribe("c", 2).leave()
		b.device(t, "").publish("a", "1", "2")
		other := b.device(t, "other", persistent).subscribe("a", 1).subscribe("b", 1)

		conn := dial(t, b.mqtt)
		roundTrip(t, conn, connect, "\x20\x02\x00\x00")
		// No queue accepts c, so it must not be acknowledged.
		roundTrip(t, conn, publish('a', 1)+publish('c', 2)+publish('b', 3), ack(1)+ack(3))
		if qos == 2 {
			roundTrip(t, dial(t, b.mqtt), connect+publish('a', 1), "\x20\x02\x01\x00"+ack(1))
		}
		b.device(t, "").publish("b", "end")
		other.expect("a=m q1", "b=m q1", "b=end q1")
	}
}

func (b *target) limitTopics(t *testing.T, user, pattern string) {
	b.api(t, "PUT", "/api/topic-permissions/%2F/"+user, fmt.Sprintf(`{"exchange":"amq.topic","write":%q,"read":%[1]q}`, pattern))
}

func TestNarrowedPermissionWithholdsOnlyItsMessages(t *testing.T) {
	t.Parallel()
	b, user := fireMQ(t), as("user", "p")
	b.addUser(t, "user", ".*")
	d := b.device(t, "d", user, persistent).subscribe("a/1", 1).subscribe("b/1", 1).subscribe("$share/g/b/2", 1)
	b.device(t, "").publish("b/1", "in flight")
	d.expect("b/1=in flight q1").leave()
	b.device(t, "").publish("b/1", "queued")
	b.limitTopics(t, "user", `^a\.`)
	for range 2 {
		d = b.resume(t, "d", user)
		b.device(t, "").deliver(retained("b/1", "secret")).publish("b/2", "secret").publish("a/1", "open")
		d.expect("a/1=open q1").ack().publish("a/2", "").leave()
		b.process.Stop(t)
		b.process.Start(t)
	}
	d = b.resume(t, "d", user).send(subscribe(options{Topic: "b/1"})).expect("SUBACK 87")
	d.send(&packets.Unsubscribe{PacketID: 2, Topics: []string{"b/1", "$share/g/b/2"}}).expect("UNSUBACK 0000")
	b.device(t, "").publish("b/1", "secret").publish("a/1", "last")
	d.expect("a/1=last q1")
}

func TestForbiddenWillAndBridgeStateAreDropped(t *testing.T) {
	t.Parallel()
	const state = "$SYS/broker/connection/bridge/state"
	b, user := fireMQ(t), as("user", "p")
	b.addUser(t, "user", ".*")
	b.limitTopics(t, "user", `^a\.`)
	watcher := b.device(t, "").subscribe("#", 0).subscribe(state, 0)
	for _, topic := range []string{"b/will", state, "a/will"} {
		d := b.device(t, "bridge", user, will(topic, 0)).send(retained(state, "1")).expect("PUBACK 87")
		d.send(&packets.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}).expect("closed")
	}
	watcher.expect("a/will=gone q0")
}

func TestNewUserTakesOverOnlyAnEmptySession(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.addUser(t, "old", ".*")
	b.addUser(t, "new", "^$")
	b.api(t, "PUT", "/api/permissions/%2F/new", `{"configure":"^$","write":"^amq.topic$","read":"^$"}`)
	b.device(t, "sensor", as("old", "p"), persistent).publish("a", "1").leave()
	b.device(t, "display", as("old", "p"), persistent).subscribe("a", 1).leave()
	b.api(t, "DELETE", "/api/users/old", "")
	b.resume(t, "sensor", as("new", "p")).publish("a", "2")
	b.open(t, "display", as("new", "p"), persistent).expect("CONNACK 87")
}

func TestUnsubscribeRemovesAnImportedBinding(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.api(t, "POST", "/api/definitions/%2F", `{
		"queues":[{"name":"mqtt-subscription-dqos1","durable":true}],
		"bindings":[{"source":"amq.topic","destination":"mqtt-subscription-dqos1","destination_type":"queue","routing_key":"old.#"}]}`)
	d := b.device(t, "d", persistent).subscribe("new", 1)
	d.send(&packets.Unsubscribe{PacketID: 2, Topics: []string{"old/#"}}).expect("UNSUBACK 00")
	b.device(t, "").publish("old/1", "1").publish("new", "2")
	d.expect("new=2 q1")
	equal(t, strings.Contains(b.api(t, "GET", "/api/bindings", ""), "old.#"), false)
}

func TestConnectionAndRetainedMessageCounts(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--max-mqtt-connections", "1", "--mqtt-max-retained-messages", "1")
	d := b.device(t, "first").retain("a", "1").retain("a", "2")
	b.open(t, "second").expect("CONNACK 97")
	d.send(retained("b", "1")).expect("PUBACK 97")
	d.retain("a", "").retain("b", "1").leave()
	b.await(t, "/api/connections", "[]")
	b.device(t, "second")
}

func TestDelayedRetryServesSTOMP(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.api(t, "PUT", "/api/policies/%2F/retry", `{"pattern":"q","definition":{"delayed-retry-type":"all","delayed-retry-min":3600000}}`)
	s := b.session(t, "").fill("/queue/q", "1", "2")
	s.send("SUBSCRIBE|id:s|ack:client-individual|prefetch-count:1|destination:/queue/q", "").expect("1")
	s.send("NACK|id:"+s.header("ack"), "").expect("2")
	contains(t, b.api(t, "POST", "/api/queues/%2F/q/retries/release", ""), `"released":1`)
	s.send("ACK|id:"+s.header("ack"), "").expect("1|x-delivery-count:1")
}

func TestConsumerTimeoutSparesASubscriberThatMakesProgress(t *testing.T) {
	tier.Load(t)
	b := fireMQ(t, "--consumer-timeout", "2s")
	d := b.device(t, "slow").subscribe("a", 1)
	payloads := slices.Repeat([]string{"m"}, 20)
	b.device(t, "").publish("a", payloads...)
	pace := time.Tick(200 * time.Millisecond)
	for range payloads {
		<-pace
		d.expect("a=m q1").ack()
	}
	d.idle()
}

func TestSessionKeepsItsOrderUnderARetryPolicy(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.api(t, "PUT", "/api/policies/%2F/retry", `{"pattern":".*","definition":{"delayed-retry-type":"all","delayed-retry-min":3600000}}`)
	d := b.device(t, "d", expiry(3600)).subscribe("a", 1)
	publisher := b.device(t, "").publish("a", "1", "2")
	d.expect("a=1 q1", "a=2 q1").leave()
	publisher.publish("a", "3")
	b.resume(t, "d").expect("a=1 q1 dup", "a=2 q1 dup", "a=3 q1").leave()

	b.api(t, "POST", "/api/queues/%2F/mqtt-subscription-dqos1/get", `{"count":1,"ackmode":"reject_requeue_true","encoding":"auto"}`)
	b.resume(t, "d").expect("a=1 q1 dup", "a=2 q1 dup", "a=3 q1 dup")
}

func TestTimeoutCancelsOnlyItsSTOMPSubscription(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--rabbitmq-compatibility", "4.3")
	b.api(t, "PUT", "/api/queues/%2F/slow", `{"durable":true,"arguments":{"x-queue-type":"quorum","x-consumer-timeout":1}}`)
	s := b.session(t, "").fill("/amq/queue/slow", "late")
	s.call("SUBSCRIBE|id:other|ack:client|destination:/queue/other", "")
	late := s.send("SUBSCRIBE|id:slow|ack:client|destination:/amq/queue/slow", "").expect("late").header("ack")
	s.expect("ERROR|message:Server cancelled subscription|subscription:slow")

	b.session(t, "").fill("/queue/other", "1", "2")
	s.expect("1", "2")
	s.call("ACK|id:"+s.header("ack"), "").call("ACK|id:"+late, "")
	s.send("SUBSCRIBE|id:slow|destination:/amq/queue/slow", "").expect("late|redelivered:true")
}
