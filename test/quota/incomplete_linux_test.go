package quota

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// A rate that charged only complete messages would let every client begin one.
func TestIncompleteMessagesMakeOtherClientsWait(t *testing.T) {
	const clients, size, sent = 100, 100_000, 20_000
	produce := kmsg.NewPtrProduceRequest()
	produce.Version, produce.Acks = 3, 0
	partition := kmsg.ProduceRequestTopicPartition{Records: make([]byte, size)}
	produce.Topics = []kmsg.ProduceRequestTopic{{Topic: "q", Partitions: []kmsg.ProduceRequestTopicPartition{partition}}}
	for name, c := range map[string]struct {
		connect func(r rig, id int) net.Conn
		message []byte
	}{
		"MQTT":  {func(r rig, id int) net.Conn { return r.connectMQTT(fmt.Sprint(id)) }, lastPackets(0, 1, size)},
		"Kafka": {func(r rig, _ int) net.Conn { return r.socket("kafka") }, new(kmsg.RequestFormatter).AppendRequest(nil, produce, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, 1)
			r.setLimit(quota.MaxRate, 1)
			for id := range clients {
				r.write(c.connect(r, id), c.message[:sent])
			}
			must.Eventually(t, "half of the clients to wait", func() bool {
				var connections []struct{ State string }
				r.API.Get(t, "/api/connections", &connections)
				waiting := 0
				for _, connection := range connections {
					if connection.State == "flow" {
						waiting++
					}
				}
				return waiting >= clients/2
			})
		})
	}
}
