package mgmt_test

import (
	"fmt"
	"net"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// One channel acknowledges deliveries of all three types together, in each way that the broker
// resolves acks.
func TestAcksAreCountedByQueueType(t *testing.T) {
	for _, way := range []struct {
		name         string
		scale        int
		multiple, tx bool
	}{
		{"single", 1, false, false},
		{"multiple", 1, true, false},
		{"a whole ring", 3000, true, false},
		{"transaction", 1, true, true},
	} {
		t.Run(way.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			c := startOn(t, t.TempDir())
			conn, err := amqp.Dial("amqp://guest:guest@" + c.s.AMQPAddr().String())
			must(err)
			defer conn.Close()
			ch, err := conn.Channel()
			must(err)
			must(ch.Qos(10_000, 0, false))
			counts := map[string]int{"classic": way.scale, "quorum": 2 * way.scale, "stream": 3 * way.scale}
			tags := uint64(0)
			for kind, n := range counts {
				_, err := ch.QueueDeclare(kind, true, false, false, false, amqp.Table{"x-queue-type": kind})
				must(err)
				deliveries, err := ch.Consume(kind, "", false, false, false, false, nil)
				must(err)
				for range n {
					must(ch.Publish("", kind, false, false, amqp.Publishing{}))
				}
				for range n {
					tags = (<-deliveries).DeliveryTag
				}
			}
			if way.tx {
				must(ch.Tx())
				must(ch.Ack(tags, true))
				must(ch.TxRollback()) // counts nothing
			}
			for tag := uint64(1); tag < tags && !way.multiple; tag++ {
				must(ch.Ack(tag, false))
			}
			must(ch.Ack(tags, way.multiple))
			if way.tx {
				must(ch.TxCommit())
			}
			check := func() {
				samples, _ := scrape(t, c, "/metrics")
				for kind, n := range counts {
					for _, counter := range []string{"delivered", "delivered_consume_manual_ack", "acknowledged"} {
						series := fmt.Sprintf(`rabbitmq_global_messages_%s_total{protocol="amqp091",queue_type="rabbit_%s_queue"}`, counter, kind)
						if samples[series] != fmt.Sprint(n) {
							t.Errorf("%s is %s, want %d", series, samples[series], n)
						}
					}
					if info := fmt.Sprintf(`firemq_queue_info{vhost="/",queue=%q,type=%[1]q}`, kind); samples[info] != "1" {
						t.Errorf("no %s", info)
					}
				}
			}
			_, err = ch.QueueDeclarePassive("classic", true, false, false, false, nil) // follows the acks
			must(err)
			check()
			must(ch.Close())
			check()
			samples, _ := scrape(t, c, "/metrics/per-object")
			if info := `rabbitmq_queue_info{vhost="/",queue="quorum",queue_type="rabbit_quorum_queue",membership="leader"}`; samples[info] != "1" {
				t.Errorf("no %s", info)
			}
		})
	}
}

func TestStreamConsumersWithOneNameHaveOneSeries(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.want(201, "PUT", "/queues/%2F/events", object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	conn, err := amqp.Dial("amqp://guest:guest@" + c.s.AMQPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, prefetch := range []int{5, 2, 7} {
		ch, err := conn.Channel()
		if err == nil {
			err = ch.Qos(prefetch, 0, false)
		}
		if err == nil {
			_, err = ch.Consume("events", "worker", false, false, false, false, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 10 {
		c.want(200, "POST", "/exchanges/%2F/amq.default/publish", object{
			"routing_key": "events", "payload": "x", "payload_encoding": "string", "properties": object{},
		})
	}
	const labels = `{vhost="/",queue="events",consumer="worker"}`
	must.Eventually(t, "the consumer's lag is reported", func() bool {
		samples, _ := scrape(t, c, "/metrics") // fails on a duplicate series
		return samples["firemq_stream_consumer_lag"+labels] == "8" && samples["firemq_stream_consumer_position"+labels] == "2" &&
			samples["firemq_stream_messages"] == "10"
	})
}

func TestFindingsOfShovels(t *testing.T) {
	c := start(t)
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()
	for key, delay := range map[string]int{"shovel-failing": 1, "shovel-failing 2": 0} {
		name := fmt.Sprint("delay", delay)
		c.want(201, "PUT", "/parameters/shovel/%2F/"+name, object{"value": object{
			"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://app:secret@" + closed.Addr().String(), "dest-queue": "q",
			"reconnect-delay": delay,
		}})
		c.finding(key, name)
	}
}
