package amqp10

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var goScenarios = map[string]func(*scene){
	"logins": logins, "permissions": permissions, "idle connection": idleConnection,
	"v2 addresses": addressesV2, "v1 addresses": addressesV1, "anonymous relay": anonymousRelay,
	"dynamic nodes": dynamicNodes, "direct reply-to": directReplyTo, "deleted queue": deletedQueue,
	"publisher outcomes": publisherOutcomes, "consumer outcomes": consumerOutcomes, "delivery counts": deliveryCounts,
	"credit and drain": creditAndDrain, "consumer priority": consumerPriority, "pre-settled": presettled,
	"bare message": bareMessage, "large message": largeMessage, "routing by content": routingByContent,
	"expiry": expiry, "sessions in the API": sessionsAPI,
	"conversion to 0-9-1": conversionTo091, "conversion from 0-9-1": conversionFrom091, "matrix": propertyMatrix,
	"RabbitMQ client: topology": clientTopology, "RabbitMQ client: bindings": clientBindings,
	"RabbitMQ client: annotations": clientAnnotations, "RabbitMQ client: RPC": clientRPC,
	"RabbitMQ client: streams": clientStreams, "stream offsets": streamOffsets,
}

var foreignScenarios = map[string]func(*scene){
	"Qpid Proton": func(s *scene) {
		s.run(brokertest.Need(s, ".cache", "venv", "bin", "python"), "proton_scenarios.py")
	},
	"rhea": func(s *scene) {
		brokertest.Need(s, "test", "amqp10", "node_modules", "rhea")
		s.run("node", "rhea.test.mjs")
	},
}

func (s *scene) run(program string, args ...string) {
	cmd := exec.CommandContext(s.ctx, program, args...)
	cmd.Env = append(os.Environ(), "AMQP_URL="+s.url)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("%v\n%s", err, out)
	}
}

func TestGoClients(t *testing.T) { startFireMQ(t, t.TempDir()).playAll(t, goScenarios) }

func TestInteropFireMQ(t *testing.T) { startFireMQ(t, t.TempDir()).playAll(t, foreignScenarios) }

func TestInteropQpidJMS(t *testing.T) {
	t.Parallel()
	jars := filepath.Dir(brokertest.Need(t, ".cache", "java-jms", ".installed"))
	startFireMQ(t, t.TempDir()).play(t, func(s *scene) {
		must.Get(s.channel.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-queue-type": "quorum"}))(s)
		s.run("java", "-XX:TieredStopAtLevel=1", "-cp", jars+"/*", "java/Scenarios.java")
	})
}

func TestInteropRabbitMQ(t *testing.T) {
	rabbit := startRabbitMQ(t)
	rabbit.playAll(t, goScenarios)
	rabbit.playAll(t, foreignScenarios)
}
