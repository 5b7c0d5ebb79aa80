package shovel_test

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// over10 returns the keys that make one side of a definition an AMQP 1.0 endpoint.
func over10(side string, n *node, queue string, more object) object {
	keys := object{side + "-protocol": "amqp10", side + "-uri": n.amqp, side + "-address": "/queues/" + queue, side + "-queue": nil}
	maps.Copy(keys, more)
	return keys
}

func (n *node) session10() *amqp10.Session {
	address := must.Get(url.Parse(n.amqp))(n.t)
	c := must.Get(amqp10.Dial(n.t.Context(), n.amqp, &amqp10.ConnOptions{HostName: "vhost:" + strings.TrimPrefix(address.Path, "/")}))(n.t)
	n.t.Cleanup(func() { c.Close() })
	return must.Get(c.NewSession(n.t.Context(), nil))(n.t)
}

// shovelOverAMQP10 runs shovels on host whose AMQP 1.0 endpoints are in a vhost of peer.
func shovelOverAMQP10(t *testing.T, host, peer *node) {
	remote := newSite(*peer)
	for _, q := range []string{"a", "b", "other"} {
		must.Get(remote.ch.QueueDeclare(q, true, false, false, false, nil))(t)
		host.declare(q, nil)
	}
	there := &remote.node
	there.fill("a", 3000, 16)
	there.fill("a", 3, 1<<20)
	host.setShovel(over10("src", there, "a", object{"src-delete-after": 3001, "src-prefetch-count": 100}))
	host.awaitDeleted()
	equal(t, "moved and left", [2]int{host.depth("b"), there.depth("a")}, [2]int{3001, 2})
	for _, mode := range []string{"on-confirm", "on-publish"} {
		host.setShovel(over10("dest", there, "b", object{"src-queue": "b", "src-delete-after": "queue-length", "ack-mode": mode}))
		host.awaitDeleted()
		equal(t, "duplicates", there.drain("b", 3000), 1) // the large message
		host.fill("b", 3000, 16)
		host.fill("b", 1, 1<<20)
	}
	must.Get(remote.ch.QueuePurge("a", false))(t)
	must.Get(host.channel().QueuePurge("b", false))(t)

	// AMQP 1.0 on both sides keeps the bare message.
	ctx, session := t.Context(), there.session10()
	sent := &amqp10.Message{
		Header:                &amqp10.MessageHeader{Durable: true, Priority: 7},
		Annotations:           amqp10.Annotations{"x-opt-own": int64(1)},
		Properties:            &amqp10.MessageProperties{MessageID: uint64(9), Subject: new("s"), GroupID: new("g")},
		ApplicationProperties: map[string]any{"n": uint16(2)},
		Value:                 []any{"v", int8(3)},
	}
	must.Succeed(t, must.Get(session.NewSender(ctx, "/queues/a", nil))(t).Send(ctx, sent, nil))
	host.setShovel(over10("src", there, "a", over10("dest", there, "b", object{"dest-add-forward-headers": true, "dest-add-timestamp-header": true})))
	host.awaitForwarded(1)
	host.await("the addresses", func(s api.Shovel) bool { return s.SrcAddress == "/queues/a" && s.DestProtocol == "amqp10" })
	receiver := must.Get(session.NewReceiver(ctx, "/queues/b", nil))(t)
	got := must.Get(receiver.Receive(ctx, nil))(t)
	must.Succeed(t, receiver.AcceptMessage(ctx, got))
	must.Succeed(t, receiver.Close(ctx))
	if !reflect.DeepEqual([]any{got.Properties, got.ApplicationProperties, got.Value}, []any{sent.Properties, sent.ApplicationProperties, sent.Value}) {
		t.Errorf("got %+v", got)
	}
	notes := got.Annotations
	equal(t, "header and annotations", fmt.Sprintln(got.Header.Durable, got.Header.Priority, notes["x-opt-own"], notes["x-opt-shovel-name"],
		notes["x-opt-shovelled-timestamp"] != nil), "true 7 1 s true\n")

	// A message crosses the protocols in both directions, and CC makes no copy.
	host.setShovel(over10("dest", there, "a", nil))
	must.Succeed(t, host.channel().Publish("", "a", false, false, amqp.Publishing{
		DeliveryMode: 2, CorrelationId: "c", ContentType: "text/plain", Headers: amqp.Table{"n": int32(5), "CC": []any{"other"}}, Body: []byte("hi"),
	}))
	host.awaitForwarded(1)
	host.setShovel(over10("src", there, "a", object{"dest-publish-properties": object{"app_id": "back"}}))
	host.awaitForwarded(1)
	d, _, _ := host.channel().Get("b", true)
	equal(t, "message", fmt.Sprintln(d.DeliveryMode, d.CorrelationId, d.ContentType, d.AppId, d.Headers["n"], d.Headers["x-shovelled-cc"], string(d.Body)),
		"2 c text/plain back 5 [other] hi\n")
	equal(t, "copies through CC", there.depth("other"), 0)

	// Failures are explained, and lose nothing.
	host.setShovel(over10("src", there, "absent", nil))
	host.awaitReason("no queue 'absent'")
	host.setShovel(over10("src", there, "a", object{"src-uri": strings.Replace(there.amqp, ":guest@", ":hunter2@", 1)}))
	host.awaitReason("cannot connect to the source")
	must.Get(remote.ch.QueueDeclare("full", true, false, false, false, amqp.Table{"x-max-length": 7, "x-overflow": "reject-publish"}))(t)
	host.fill("a", 100, 16)
	host.setShovel(over10("dest", there, "full", nil))
	host.awaitReason("rejects messages")
	there.drain("full", 100)
	host.setShovel(over10("dest", there, "", object{"dest-address": "/exchanges/x/k"}))
	host.fill("a", 10, 16)
	host.awaitReason("cannot route")
	remote.subscribe("k")
	there.drain("in", 10)
	host.call("DELETE", parameter, nil)
}

func TestAMQP10Endpoints(t *testing.T) {
	t.Parallel()
	shovelOverAMQP10(t, startFireMQ(t), startFireMQ(t))
}

func TestAMQP10BackPressureAndCrash(t *testing.T) {
	t.Parallel()
	host, peer := startFireMQ(t), startFireMQ(t)
	host.declare("a", fragile)
	host.fill("a", 5000, 4096)
	peer.declare("b", nil)
	peer.process.ForceMemoryAlarm(t, true)
	host.setShovel(over10("dest", peer, "b", object{"dest-properties": object{"subject": "s"}}))
	host.awaitReason("no credit")
	crash(peer)()
	host.awaitForwarded(5000)
	peer.drain("b", 5000)
	contains(t, host.process.Output(), "keys without effect", "dest-properties")
}
