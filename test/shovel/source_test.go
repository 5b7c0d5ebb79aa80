package shovel_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func (n *node) run(args ...string) string {
	result := brokertest.Run(n.t, "", []string{"FIREMQ_HTTP_URL=" + n.http}, args...)
	return result.Stdout + result.Stderr
}

func TestStreamSourceResumes(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", object{"x-queue-type": "stream"})
	n.fill("a", 20, 16)
	n.declare("b", nil)
	n.call("PUT", "/api/policies/%2F/full", object{"pattern": "^b$", "definition": object{"max-length": 7, "overflow": "reject-publish"}})
	n.setShovel(object{
		"src-uri": n.addUser("app", "", ".*").amqp, "src-consumer-args": object{"x-stream-offset": "first"},
		"src-delete-after": "queue-length", "src-prefetch-count": 1,
	})
	n.awaitReason("rejects messages")
	contains(t, n.run("ctl", "diagnose"), "shovel s in vhost /", "rejects messages")
	contains(t, n.run("ctl", "list", "consumers"), "LAG")
	n.call("DELETE", "/api/connections/username/app", nil)
	n.call("DELETE", "/api/policies/%2F/full", nil)
	n.awaitDeleted()
	if duplicates := n.drain("b", 20); duplicates > 1 {
		t.Errorf("%d duplicates with a prefetch count of 1", duplicates)
	}
}

func TestMissingVHost(t *testing.T) {
	t.Parallel()
	_, text := startFireMQ(t).api.Request("PUT", parameter, definition(object{"dest-uri": "amqp:///absent"}))
	contains(t, string(text), "absent", "does not exist")
}

func TestMigrateChecksTheSource(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t, "--mqtt", brokertest.AnyPort), startFireMQ(t)
	contains(t, dest.run("migrate", "--dry-run", "--from", src.http), "retained messages", "qos0", "routing keys")
	equal(t, "warns without MQTT", strings.Contains(src.run("migrate", "--dry-run", "--from", dest.http), "MQTT"), false)
	contains(t, dest.run("migrate", "--yes", "--from", dest.http), "same broker")
	dest.declare("mqtt-subscription-aqos1", nil)
	contains(t, src.run("migrate", "--yes", "--from", dest.http), "retained messages", "0 messages moved")
	contains(t, dest.run("migrate", "--yes", "--from", strings.Replace(dest.http, "127.0.0.1", "localhost", 1)), "same broker")
	contains(t, dest.run("migrate", "--yes", "--from", src.http, "--from-amqp", dest.amqp), "same broker")
}
