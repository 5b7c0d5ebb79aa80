package stream

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestErrorMetrics(t *testing.T) {
	g := startFireMQ(t, "")
	checkErrorMetrics(t, g, g.fire.API)
}

func TestInteropErrorMetricsOfRabbitMQ(t *testing.T) {
	address := brokertest.FreeAddress(t)
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{
		Listeners: []string{"stream"}, Plugins: "rabbitmq_prometheus",
		Conf: "prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = " + brokertest.Port(address) + "\n",
	})
	checkErrorMetrics(t, &target{addr: r.Addr("stream")}, brokertest.NewAPI("http://"+address))
}

func checkErrorMetrics(t *testing.T, g *target, metrics brokertest.API) {
	c := g.raw(t, "guest")
	c.Call(request(wire.Create).Text("s").Map(), wire.OK)
	c.Call(request(wire.Create).Text("s").Map(), wire.StreamExists)
	c.Call(request(wire.Create).Text("amq.s").Map(), wire.PreconditionFailed)
	c.Call(request(wire.Delete).Text("absent"), wire.NoStream)
	c.Call(subscription("absent").Map(), wire.NoStream)
	c.Call(request(wire.Unsubscribe).U8(9), wire.NoSubscription)
	c.Call(subscription("s").Map(), wire.OK)
	c.Call(subscription("s").Map(), wire.SubscriptionExists)
	c.Send(publishOne().U32(0))
	c.Receive(wire.PublishError)
	c.Call(request(wire.QueryOffset).Text("g").Text("s"), wire.NoOffset) // not an error

	sample := regexp.MustCompile(`(?m)^rabbitmq_global_stream_error_(\w+)_total\{protocol="stream"\} (\d+)`)
	all := sample.FindAllStringSubmatch(metrics.Call(t, "GET", "/metrics", nil), -1)
	var counted []string
	for _, m := range all {
		if m[2] != "0" {
			counted = append(counted, m[1]+"="+m[2])
		}
	}
	slices.Sort(counted)
	equal(t, len(all), 17)
	equal(t, strings.Join(counted, " "), "precondition_failed=1 publisher_does_not_exist=1 stream_already_exists=1 "+
		"stream_does_not_exist=2 subscription_id_already_exists=1 subscription_id_does_not_exist=1")
}
