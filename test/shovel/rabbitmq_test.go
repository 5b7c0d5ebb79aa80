//go:build linux

package shovel_test

import (
	"flag"
	"os/exec"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var messages = flag.Int("messages", 60_000, "messages in TestInteropMigrate")

func startRabbitMQ(t testing.TB) *node {
	return startRabbitMQWith(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_shovel_management, rabbitmq_federation_management"})
}

// startRabbitMQWith adds the management plugin.
func startRabbitMQWith(t testing.TB, o brokertest.RabbitMQOptions) *node {
	o.Listeners = append(o.Listeners, "http")
	o.Env = []string{"RABBITMQ_SERVER_START_ARGS=-rabbit channel_tick_interval 500"} // how often it checks for timeouts
	r := brokertest.StartRabbitMQ(t, o)
	n := newNode(t, r.Addr)
	n.launch = func() { must.Succeed(t, r.Start()) }
	n.kill = r.Kill
	n.rabbitMQ = r
	return n
}

// startMigration runs firemq migrate in the background.
func startMigration(src, dest *node, flags ...string) *brokertest.Process {
	t := dest.t
	cmd := exec.Command(brokertest.Binary(t), append([]string{"migrate", "--yes", "--from", src.http, "--url", dest.http}, flags...)...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	return brokertest.Spawn(t, cmd)
}

// finishMigration waits for the command, however long the campaign is. It runs the command again if
// the source was killed before the report was complete.
func finishMigration(running *brokertest.Process, src, dest *node, flags ...string) {
	t := dest.t
	<-running.Exited()
	if running.Wait(t) == 0 {
		return
	}
	t.Log("running the command again")
	running = startMigration(src, dest, flags...)
	<-running.Exited()
	if status := running.Wait(t); status != 0 {
		t.Fatalf("firemq migrate exited with status %d", status)
	}
}

func TestInteropMigrate(t *testing.T) {
	src := startRabbitMQ(t)
	dest, each, queues := startFireMQ(t), *messages/2, []string{"classic", "quorum"}
	for _, q := range queues {
		src.declare(q, object{"x-queue-type": q})
		src.fill(q, each, 100)
	}
	src.declare("single", object{"x-queue-type": "quorum", "x-single-active-consumer": true})
	src.fill("single", 10, 100)
	src.declare("stream", object{"x-queue-type": "stream"})
	must.Succeed(t, src.rabbitMQ.SaveQuorumQueues())
	// A length limit keeps the migration from finishing before both kills.
	const limit = "/api/operator-policies/%2F/limit"
	dest.call("PUT", limit, object{"pattern": "", "definition": object{"max-length": each * 9 / 10, "overflow": "reject-publish"}})
	reach := func(percent int, next string) {
		moved := 0
		must.Within(t, 10*timeout, next, func() bool {
			moved = dest.depth("classic") + dest.depth("quorum")
			return moved >= *messages*percent/100
		})
		t.Logf("%d messages moved: %s", moved, next)
	}
	command := startMigration(src, dest)
	reach(20, "killing FireMQ and the command")
	dest.kill()
	command.Kill()
	dest.launch()
	command = startMigration(src, dest)
	reach(50, "killing RabbitMQ")
	src.kill()
	dest.call("DELETE", limit, nil)
	src.launch()
	finishMigration(command, src, dest)
	dest.kill()
	dest.launch()
	dest.drain("single", 10)
	for _, q := range queues {
		equal(t, q+" on RabbitMQ", src.depth(q), 0)
		t.Logf("%s: all %d messages arrived, with %d duplicates", q, each, dest.drain(q, each))
	}
}

func TestInteropMigrateStates(t *testing.T) {
	src, dest := startRabbitMQ(t), startFireMQ(t)
	checkLateArrivals(t, src, dest)
	checkDestinationLimits(t, src, dest)

	src.hideMessages() // the command starts before the statistics show them
	out := dest.migrateFrom(src, 1, "--timeout", "5s")
	contains(t, out, hiddenMessages...)
	if strings.HasPrefix(brokertest.RabbitMQVersion(), "4.2.") {
		contains(t, out, "\n11 messages moved")
	} else {
		contains(t, out, "\n7 messages moved", "'retry' in vhost '/': 4 ")
	}
}
