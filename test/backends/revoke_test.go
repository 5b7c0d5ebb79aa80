package backends_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// consumeEverywhere starts consumers on the queue q, on a stream and on the topic "news". Each of
// the returned functions waits for the end of one, as its protocol reports it.
func consumeEverywhere(t *testing.T, s *site, user string) (onQueue, onTopic []func()) {
	ch := must.Get(must.Get(s.dial(user, "/"))(t).Channel())(t)
	must.Succeed(t, declare("q")(ch))
	own := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t).Name
	must.Succeed(t, ch.QueueBind(own, "news", "amq.topic", false, nil))
	consume := func(queue string) func() {
		deliveries := must.Get(ch.Consume(queue, "", true, false, false, false, nil))(t)
		return func() { want(t, "AMQP 0-9-1 delivery", must.Receive(t, deliveries).DeliveryTag, 0) }
	}
	stomp := func(destination string) func() {
		c, _ := s.dialSTOMP(user)
		c.call("SUBSCRIBE\nid:1\nreceipt:1\ndestination:" + destination + "\n")
		return func() { want(t, "STOMP", strings.Contains(c.next(), "Server cancelled subscription"), true) }
	}
	mqtt := func(id, filter string) func() {
		c := s.dialMQTT(user, id, func(o *paho.ClientOptions) { o.SetCleanSession(false) })
		want(t, "MQTT subscription", c.await(c.Subscribe(filter, 1, nil)), ok)
		return func() { must.Receive(t, c.lost) }
	}
	receiver := must.Get(must.Get(must.Get(s.dialAMQP10(t.Context(), user))(t).NewSession(t.Context(), nil))(t).NewReceiver(t.Context(), "/queues/q", nil))(t)
	client := must.Get(s.dialFire(t.Context(), user))(t)
	t.Cleanup(func() { client.Close() })
	subscription := must.Get(client.Subscribe(t.Context(), "q", fire.SubscribeOptions{}))(t)
	want(t, "stream", s.createStream(user, "s"), ok)
	stream := rawstream.Dial(s.node["stream"], user)
	stream.Call(rawstream.Request(wire.Subscribe).U8(0).Text("stream-s").U16(1).U16(1), wire.OK)
	onQueue = []func(){consume("q"), stomp("/amq/queue/q"), func() {
		_, err := receiver.Receive(t.Context(), nil)
		want(t, "AMQP 1.0", outcome(err, "unauthorized-access"), denied)
	}, func() {
		_, err := subscription.Next(t.Context())
		want(t, "FMQ1", outcome(err, "read access to queue 'q'"), denied)
	}, func() {
		stream.Receive(wire.MetadataUpdate)
		want(t, "stream", stream.Err, nil)
	}}
	return onQueue, []func(){consume(own), stomp("/topic/news"), mqtt("own", "news"), mqtt("shared", "$share/group/news")}
}

func (s *site) wantConsumers(t *testing.T, n int, ends []func()) {
	t.Helper()
	must.Eventually(t, fmt.Sprint(n, " consumers"), func() bool {
		return strings.Count(s.api("guest", "GET", "/consumers", ""), `"consumer_tag"`) == n
	})
	for _, ended := range ends {
		ended()
	}
}

func TestChangedPermissionsCancelConsumers(t *testing.T) {
	t.Parallel()
	for _, change := range [][2]string{{"PUT", `{"configure":".*","write":".*","read":"^$"}`}, {"DELETE", ""}} {
		s := start(t, nil)
		s.addUser(t, "app")
		onQueue, onTopic := consumeEverywhere(t, s, "app")
		s.admin(t, "PUT", "/topic-permissions/%2F/app", `{"exchange":"amq.topic","write":".*","read":"^other"}`)
		s.wantConsumers(t, len(onQueue), onTopic)
		want(t, "consumers on the queue are kept", s.logged(`consumer cancelled.*queue 'q'`), false)
		s.admin(t, change[0], "/permissions/%2F/app", change[1])
		s.wantConsumers(t, 0, onQueue)
	}
}

func TestDeletedUserIsDisconnectedWithoutCancels(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.addUser(t, "app")
	consumeEverywhere(t, s, "app")
	s.admin(t, "DELETE", "/users/app", "")
	s.wantConsumers(t, 0, nil)
	want(t, "cancels", s.logged("consumer cancelled"), false)
}

func TestBackendRevocationTakesEffect(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-permission-ttl": "50ms"}))
	onQueue, onTopic := consumeEverywhere(t, s, "web")
	publisher := must.Get(must.Get(s.dial("web", "/"))(t).Channel())(t)
	must.Succeed(t, publish("amq.direct", "")(publisher))

	var failures atomic.Int32
	service.intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		failures.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	must.Eventually(t, "several failed checks", func() bool { return failures.Load() > 30 })
	want(t, "an outage cancels consumers", s.logged("consumer cancelled"), false)

	deny := func(path string) {
		service.intercept(func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == path {
				io.WriteString(w, "deny")
			}
			return r.URL.Path == path
		})
	}
	deny("/topic")
	s.wantConsumers(t, len(onQueue), onTopic)
	must.Succeed(t, publish("amq.direct", "")(publisher))
	deny("/vhost")
	s.wantConsumers(t, 0, onQueue)
	must.Eventually(t, "a refused publish", func() bool {
		err, refused := publish("amq.direct", "")(publisher).(*amqp.Error)
		return refused && err.Code == amqp.AccessRefused
	})
}

func TestRefusedTakeoverKeepsTheOwner(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.addUser(t, "owner")
	s.addUser(t, "other")
	s.admin(t, "PUT", "/topic-permissions/%2F/other", `{"exchange":"amq.topic","write":"^public","read":"^public"}`)
	persistent := func(o *paho.ClientOptions) { o.SetCleanSession(false) }
	owner := s.dialMQTT("owner", "device", persistent)
	want(t, "subscription", owner.await(owner.Subscribe("private", 1, nil)), ok)
	want(t, "takeover", s.dialMQTT("other", "device", persistent).result, denied)
	want(t, "the owner's next publish", owner.await(owner.Publish("a", 1, false, "")), ok)

	s.admin(t, "DELETE", "/topic-permissions/%2F/other", "")
	want(t, "permitted takeover", s.dialMQTT("other", "device", persistent).result, ok)
	must.Receive(t, owner.lost)
}
