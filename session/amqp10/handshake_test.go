package amqp10

import (
	"net"
	"testing"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

func TestRefusedVHost(t *testing.T) {
	reason := []string{"open version 4.2.5", "close amqp:not-allowed nope"}
	for _, c := range []struct {
		broker, client string // their products
		want           []string
	}{
		{"", "", reason},
		{"RabbitMQ", "QpidJMS", reason},
		{"RabbitMQ", "", nil},
		{"", "RabbitMQ", nil},
	} {
		client := newClient(t, broker.Options{Product: c.broker}, net.IPv6loopback)
		open := frame(wire.DescOpen, "", "c", "vhost:nope", nil, nil, nil, nil, nil, nil, nil, wire.Map{wire.Symbol("product"), c.client})
		client.expect(login("ANONYMOUS", "")+wire.HeaderAMQP+open, append([]string{"header", "mechanisms", "outcome [0]", "header"}, c.want...)...)
		if client.out.Closed != (c.want == nil) {
			t.Errorf("%+v: closed is %t", c, client.out.Closed)
		}
	}
}
