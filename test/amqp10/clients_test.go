package amqp10

import (
	"os"
	"os/exec"
	"testing"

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

func (s *scene) run(program, script string) {
	cmd := exec.CommandContext(s.ctx, program, script)
	cmd.Env = append(os.Environ(), "AMQP_URL="+s.url)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("%v\n%s", err, out)
	}
}

func TestGoClients(t *testing.T) { startFireMQ(t, t.TempDir()).playAll(t, goScenarios) }

func TestInteropFireMQ(t *testing.T) { startFireMQ(t, t.TempDir()).playAll(t, foreignScenarios) }

func TestInteropRabbitMQ(t *testing.T) {
	rabbit := startRabbitMQ(t)
	rabbit.playAll(t, goScenarios)
	rabbit.playAll(t, foreignScenarios)
}
