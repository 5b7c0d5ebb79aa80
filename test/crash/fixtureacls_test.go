package crash

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func marker(t *testing.T, data string) string {
	return string(must.Get(os.ReadFile(filepath.Join(data, "node.json")))(t))
}

// FIREMQ_WRITE_FIXTURES=12 wrote the fixture. One ACL is in its definitions, and its journal has
// another one and a deletion.
func TestACLFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "12" {
		writeACLFixture(t)
	}
	s := openSession(t, fixture(t, "format12-acls"))
	want := `[{"resource_name":"pay","host":"127.0.0.0/8","operation":"write"},{"resource_name":"billing","host":"*","operation":"read"}]`
	mentions(t, s.get("/kafka/acls?columns=resource_name,host,operation"), want)
	mentions(t, s.get("/queues/%2F/payroll/messages"), "salary")
	_, err := s.ch.QueueDeclare("relay", true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "payroll"})
	if err == nil || !strings.Contains(err.Error(), "a Kafka ACL denies write") {
		t.Errorf("a route into the denied topic: %v", err)
	}
}

func writeACLFixture(t *testing.T) {
	s := openSession(t, t.TempDir(), "--default-user", "admin", "--default-pass", "secret")
	ctl := func(line string) { command(t, 0, s.data, strings.Fields("ctl "+line)...) }
	s.declare("payroll", amqp.Table{"x-queue-type": "stream"})
	s.publish("payroll", "salary")
	ctl("add-kafka-acl admin deny read,write topic pay --prefixed --from 127.0.0.0/8")
	s.Stop(t)
	saved := map[string][]byte{"definitions.json": nil, "journal/catalog": nil}
	for name := range saved {
		saved[name] = must.Get(os.ReadFile(filepath.Join(s.data, name)))(t)
	}
	s = openSession(t, s.data)
	ctl("add-kafka-acl * allow read group billing")
	ctl("delete-kafka-acl admin deny read topic pay --prefixed --from 127.0.0.0/8")
	s.Kill()
	for name, content := range saved { // as if the kill had preceded their update
		must.Succeed(t, os.WriteFile(filepath.Join(s.data, name), content, 0o600))
	}
	for _, unused := range []string{"journal/reserve", "streams/reserve", "run/admin.sock"} {
		os.Remove(filepath.Join(s.data, unused))
	}
	saveFixture(t, "format12-acls", s.data)
}

// A copy without the index of offloaded segments must still keep out the releases that ignore ACLs.
func TestCopiesOfOffloadedDataKeepTheirACLs(t *testing.T) {
	root := fixture(t, "format11-offloaded")
	s := openSession(t, filepath.Join(root, "data"), "--bucket", bucketIn(root))
	command(t, 0, s.data, "ctl", "add-kafka-acl", "app", "deny", "all", "topic", "tiered")
	mentions(t, marker(t, s.data), `{"format":12,"indexed":true}`)
	archive := filepath.Join(t.TempDir(), "backup")
	command(t, 0, s.data, "ctl", "backup", archive)
	command(t, 0, s.data, "ctl", "bucket", "sync")
	for _, arguments := range [][]string{{"restore", archive}, {"restore", bucketIn(root), "--download"}} {
		data := t.TempDir()
		command(t, 0, data, arguments...)
		mentions(t, marker(t, data), `{"format":12}`)
		mentions(t, openSession(t, data).get("/kafka/acls"), "User:app")
	}
}
