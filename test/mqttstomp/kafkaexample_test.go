package mqttstomp

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestInteropKafkaExample(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/kcat")
	brokertest.Need(t, "/usr/bin/mosquitto_pub")
	b := fireMQ(t, "--kafka", brokertest.AnyPort)
	out := b.run(t, "env", "FIREMQ_BIN="+brokertest.Binary(t), "FIREMQ_HTTP_URL="+b.process.HTTPURL,
		"KAFKA_PORT="+brokertest.Port(b.process.Addr("kafka")), "../../examples/mqtt_to_kafka.sh")
	contains(t, out, "\nhome.kitchen.temperature 21.5\n")
}
