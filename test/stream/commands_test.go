package stream

import (
	"io"
	"net"
	"strings"
	"testing"

	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// command runs rabbitmq-streams, and returns its rows without headings.
func (g *target) command(t *testing.T, line string) string {
	t.Helper()
	args := strings.Fields("rabbitmq-streams --silent --formatter table " + line)
	r := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + g.fire.HTTPURL}, args...)
	equal(t, r.Stderr, "")
	return strings.ReplaceAll(strings.TrimSpace(r.Stdout), "\t", " ")
}

func TestStreamCommands(t *testing.T) {
	g := startFireMQ(t, t.TempDir(), "--max-message-size=1KiB")
	g.command(t, "add_super_stream s --binding-keys us,eu")
	c := g.raw(t, "guest")
	c.Call(request(wire.DeclarePublisher).U8(0).Text("p").Text("s-eu"), wire.OK)
	expectRejected(c, append(publishOne().U32(2000), make([]byte, 2000)...), wire.PreconditionFailed)
	c.Send(publishOne().U32(0))
	c.Receive(wire.PublishConfirm)
	c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("g").Text("s-eu").U64(5))
	c.Call(subscription("s-eu").Map("single-active-consumer", "true", "name", "g", "super-stream", "s"), wire.OK)
	update := c.Receive(wire.ConsumerUpdate).U32()
	c.Send(wire.Begin(nil, wire.ConsumerUpdate|wire.Response, 1).U32(update).Code(wire.OK).U16(1))
	c.Call(request(wire.QueryOffset).Text("g").Text("s-eu"), wire.OK)
	const group = " --stream s-eu --reference g"
	for _, step := range [][2]string{
		{"list_stream_connections user,vhost", "guest /"},
		{"list_stream_publishers", "0 s-eu p 2 1 1"},
		{"list_stream_consumers stream offset_lag activity_status", "s-eu 1 single_active"},
		{"list_stream_consumer_groups", "s-eu g 1 1"},
		{"list_stream_group_consumers subscription_id,state" + group, "0 active (connected)"},
		{"activate_stream_consumer" + group, "OK"},
		{"list_stream_tracking s-eu", "writer p 1\noffset g 5"},
		{"reset_offset" + group, "Done"},
		{"list_stream_tracking s-eu --offset", "offset g 0"},
	} {
		equal(t, g.command(t, step[0]), step[1])
	}
	g.command(t, "restart_stream s-eu")
	g.awaitHTTP(t, "/api/stream/connections", "[]")

	g.raw(t, "guest")
	g.command(t, `eval exit(rabbit_misc:string_to_pid("`+g.command(t, "list_stream_connections pid")+`"),kill).`)
	g.awaitHTTP(t, "/api/stream/connections", "[]")
}

func TestListConnectionsByProtocol(t *testing.T) {
	g := startFireMQ(t, "", "--stomp=127.0.0.1:0", "--mqtt=127.0.0.1:0")
	for protocol, login := range map[string]string{
		"STOMP": "CONNECT\nlogin:guest\npasscode:guest\n\n\x00",
		"MQTT":  "\x10\x1c\x00\x04MQTT\x04\xc2\x00\x00\x00\x02id\x00\x05guest\x00\x05guest",
	} {
		c, err := net.Dial("tcp", g.fire.Addr(strings.ToLower(protocol)))
		must.Succeed(t, err)
		defer c.Close()
		io.WriteString(c, login)
		g.awaitHTTP(t, "/api/connections", protocol)
	}
	equal(t, g.command(t, "list_stomp_connections auth_login"), "guest")
	equal(t, g.command(t, "list_mqtt_connections client_id"), "id")
	equal(t, g.command(t, "list_stream_connections"), "")
}

func TestDefaultArgumentsOfClientsAreNotReported(t *testing.T) {
	g := startFireMQ(t, "")
	must.Succeed(t, g.connect(t).DeclareStream("s", client.NewStreamOptions()))
	g.fire.Stop(t)
	if log := g.fire.Output(); strings.Contains(log, "without effect") {
		t.Error(log)
	}
}
