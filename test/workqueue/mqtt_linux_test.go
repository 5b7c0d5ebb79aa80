package workqueue

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The worker subscribes with QoS 2 in a persistent session. pika publishes transient messages, and paho
// publishes with QoS 2.
func TestInteropPahoWorkerKeepsItsSlot(t *testing.T) {
	python := brokertest.Need(t, ".cache", "venv", "bin", "python")
	for _, publisher := range []string{"pika", "paho"} {
		t.Run(publisher, func(t *testing.T) {
			const jobs = 4
			b, gates := startForSubscribers(t), t.TempDir()
			declare(t, b, sharedQueue, byTopic)
			environment := []string{"AMQP_URL=" + b.AMQPURL, "MQTT_ADDRESS=" + b.Addr("mqtt"), "GATES=" + gates}
			lines := brokertest.StartProgram(t, environment, python, "mqttworker.py", publisher)
			for i := range jobs {
				job := must.Receive(t, lines)
				var s queueState
				b.API.Get(t, "/api/queues/%2F/"+sharedQueue, &s)
				if job != fmt.Sprint(i) || s.Unacked != 1 || s.Ready != jobs-i-1 {
					t.Fatalf("job %d is %q, and the queue has %+v", i, job, s)
				}
				must.Succeed(t, os.WriteFile(filepath.Join(gates, job), nil, 0o600))
			}
		})
	}
}
