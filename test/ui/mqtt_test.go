package ui

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestMQTT runs mqtt.test.js with a connected and an offline MQTT client, 60 retained messages and
// an AMQP 1.0 client.
func TestMQTT(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Listeners: []string{"mqtt"}})
	addr := broker.Addr("mqtt")
	check := func(_ any, err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	connect := func(id string) net.Conn {
		c, err := net.Dial("tcp", addr)
		check(c, err)
		t.Cleanup(func() { c.Close() })
		check((&packets.Connect{
			ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: id, Properties: &packets.Properties{SessionExpiryInterval: new(uint32(3600))},
			WillFlag: true, WillTopic: "status/" + id, WillMessage: []byte("gone"), WillProperties: &packets.Properties{WillDelayInterval: new(uint32(900))},
		}).WriteTo(c))
		check(packets.ReadPacket(c))
		check((&packets.Subscribe{PacketID: 1, Subscriptions: []packets.SubOptions{{Topic: "commands/+", QoS: 1, NoLocal: true}}}).WriteTo(c))
		check(packets.ReadPacket(c))
		return c
	}
	connect("cellar").Close()
	online := connect("<b>hall")
	for i := range 60 {
		topic := fmt.Sprintf("home/room%02d/<i>temperature", i)
		check((&packets.Publish{Topic: topic, Payload: fmt.Appendf(nil, `{"celsius": %d}`, i), Retain: true, QoS: 1, PacketID: 1}).WriteTo(online))
		check(packets.ReadPacket(online))
	}
	container, err := amqp10.Dial(t.Context(), broker.AMQPURL, &amqp10.ConnOptions{ContainerID: "billing-service"})
	check(container, err)
	defer container.Close()

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "mqtt.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
