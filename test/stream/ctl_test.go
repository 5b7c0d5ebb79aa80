package stream

import (
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

func TestCtlFindsTheLaggingConsumer(t *testing.T) {
	s := newScene(t, startFireMQ(t, ""), "s")
	s.send(nil, messages("a"), messages("b c d e"))
	s.fire.API.Call(t, "PUT", "/api/queues/%2F/q", `{"durable": true}`)
	equal(t, s.ctl(t, "publish amq.default q waiting").Stderr, "")
	ch := s.channel(t)
	must.Succeed(t, ch.Qos(8, 0, false))
	_, err := ch.Consume("s", "current", false, false, false, false, amqp.Table{"x-stream-offset": 0, "x-stream-consumer-name": "billing"})
	must.Succeed(t, err)
	c := s.raw(t, "guest")
	c.Call(request(wire.DeclarePublisher).U8(4).Text("writer").Text("s"), wire.OK)
	c.Call(request(wire.Subscribe).U8(1).Text("s").U16(1).U16(1).Map("name", "analytics"), wire.OK)
	c.Receive(wire.Deliver)
	c.Call(request(wire.Subscribe).U8(2).Text("s").U16(1).U16(0), wire.OK)
	s.awaitHTTP(t, "/api/consumers", `"consumed":5`)

	rows := strings.Split(s.ctl(t, "list stream-consumers").Stdout, "\n")
	equal(t, len(rows), 4)
	equal(t, rows[0], "STREAM NAME OFFSET LAG CREDIT STATE USER TAG CONNECTION")
	contains(t, rows[1], "s - - 5 0 up guest stream.subid-2 127.0.0.1:")
	contains(t, rows[2], "s analytics 0 4 0 up guest stream.subid-1 ")
	contains(t, rows[3], "s billing 4 0 3 up guest current ")
	contains(t, s.ctl(t, "list stream-publishers -A").Stdout, "\n/ s writer 4 0 0 0 guest 127.0.0.1:")

	streams := s.ctl(t, "list streams --sort stored").Stdout
	contains(t, streams, "MAX-LAG\ns 5 ")
	equal(t, strings.HasSuffix(streams, " 0 4 1 3 5"), true)
	queues := s.ctl(t, "list queues").Stdout
	contains(t, queues, "STORED\nq classic true 1 0 0 0")
	contains(t, queues, "\ns stream true - 0 0 3 ")
	overview := s.ctl(t, "overview").Stdout
	contains(t, overview, "Messages 1 ready, 0 unacknowledged, 5 stored in streams")
	contains(t, overview, "Objects 1 queue, 1 stream, ")
	var o api.Overview
	s.fire.API.Get(t, "/api/overview", &o)
	equal(t, []int{o.QueueTotals.Ready, o.MessagesStored, o.ObjectTotals.Queues, o.Streams}, "[6 5 2 1]")
	contains(t, s.fire.API.Call(t, "GET", "/api/vhosts/%2F", nil), `"messages_stored":5`)
	contains(t, s.fire.API.Call(t, "GET", "/api/queues?type=classic&columns=name", nil), `[{"name":"q"}]`)
	_, refusal := s.fire.API.Request("GET", "/api/queues?type=lazy", nil)
	contains(t, refusal, "type must be classic, quorum or stream")
}

func TestCtlSuperStreams(t *testing.T) {
	g := startFireMQ(t, "")
	equal(t, g.ctl(t, "declare-super-stream tracking --binding-keys us,eu --arg x-max-age=7D").Stdout, "super stream tracking declared")
	equal(t, g.ctl(t, "declare-super-stream orders --partitions 11 --arg max-length-bytes=20000000000").Stderr, "")
	contains(t, g.fire.API.Call(t, "GET", "/api/queues/%2F/tracking-us", nil), `"x-max-age":"7D"`)
	contains(t, g.fire.API.Call(t, "GET", "/api/queues/%2F/orders-10", nil), `"x-max-length-bytes":20000000000`)
	equal(t, g.ctl(t, "publish tracking eu hello").Stderr, "")
	contains(t, g.ctl(t, "list super-streams").Stdout, "MAX-LAG\norders 11 0 0 0 0\ntracking 2 1 ")
	contains(t, g.ctl(t, "show-super-stream tracking").Stdout, "MAX-LAG\ntracking-us us 0 0 0 0\ntracking-eu eu 1 ")
	contains(t, g.ctl(t, "show-super-stream orders").Stdout, "\norders-9 9 0 0 0 0\norders-10 10 ")

	// Definitions from other tools have the partition order, but not the exchange's marker.
	g.fire.API.Call(t, "PUT", "/api/exchanges/%2F/imported", `{"type": "direct"}`)
	g.fire.API.Call(t, "POST", "/api/bindings/%2F/e/imported/q/orders-0", `{"routing_key": "0"}`)
	contains(t, g.ctl(t, "delete-super-stream imported").Stderr, "super stream imported not found in vhost /")
	g.fire.API.Call(t, "POST", "/api/bindings/%2F/e/imported/q/orders-0", `{"routing_key": "1", "arguments": {"x-stream-partition-order": 1}}`)
	contains(t, g.ctl(t, "list super-streams").Stdout, "\nimported 1 0 ")

	for line, want := range map[string]string{
		"declare-super-stream orders":                 "already exists",
		"declare-super-stream new --partitions 0":     "must be greater than 0",
		"declare-super-stream new --arg max-age=soon": "x-max-age",
		"declare-super-stream new --binding-keys a,a": "distinct partitions",
		"show-super-stream new":                       "see firemq ctl list super-streams",
		"list super-streams --vhost absent":           "vhost absent not found",
		"declare-super-stream new --vhost absent":     "vhost absent not found",
	} {
		contains(t, g.ctl(t, line).Stderr, want)
	}

	app := []string{"FIREMQ_USER=app", "FIREMQ_PASS=app"}
	g.fire.API.Call(t, "PUT", "/api/users/app", `{"password": "app", "tags": "management"}`)
	equal(t, g.ctl(t, "list super-streams -A --json", app...).Stdout, "[]")
	g.fire.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "^(own|tracking)$", "write": ".*", "read": ".*"}`)
	contains(t, g.ctl(t, "show-super-stream tracking", app...).Stdout, "tracking-eu")
	contains(t, g.ctl(t, "declare-super-stream own", app...).Stderr, "Access refused")
	contains(t, g.ctl(t, "delete-super-stream tracking", app...).Stderr, "Access refused")

	equal(t, g.ctl(t, "delete-super-stream tracking").Stdout, "super stream tracking deleted")
	status, _ := g.fire.API.Request("GET", "/api/queues/%2F/tracking-eu", nil)
	equal(t, status, http.StatusNotFound)
}
