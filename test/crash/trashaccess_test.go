package crash

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// ctlAs runs a command over HTTP as a user whose password is its name.
func ctlAs(t *testing.T, b *brokertest.Broker, user string, status int, line string) string {
	t.Helper()
	login := []string{"--url", "http://" + b.Addr("http"), "--user", user, "--pass", user}
	r := brokertest.Run(t, "", nil, append(strings.Fields("ctl "+line), login...)...)
	if r.Code != status {
		t.Fatalf("%s as %s: %+v, want status %d", line, user, r, status)
	}
	return r.Stdout + r.Stderr
}

// cutRoutesOfDeniedMessages leaves messages of the topic "pay" in the trash of "tap" and "audit". The
// user "shop" has a Deny on that topic, and a purge of its own in "tap".
func cutRoutesOfDeniedMessages(t *testing.T, b *brokertest.Broker) {
	for _, line := range []string{
		"add-user shop shop --tags management", "set-permissions shop", "add-kafka-acl shop deny all topic pay",
		"declare-super-stream pay --partitions 1", "declare-exchange mid fanout", "declare-queue audit", "declare-queue tap",
		"bind mid audit", "bind pay tap --key 0",
	} {
		ctlAs(t, b, "guest", 0, line)
	}
	b.API.Call(t, "POST", "/api/bindings/%2F/e/pay/e/mid", map[string]string{"routing_key": "0"})
	for _, line := range []string{"publish pay 0 salary", "purge tap", "unbind pay tap --key 0"} {
		ctlAs(t, b, "guest", 0, line)
	}
	for _, line := range []string{"publish amq.default tap own", "purge tap", "delete-queue audit", "delete-exchange mid"} {
		ctlAs(t, b, "shop", 0, line)
	}
}

func expectDeniedMessagesClosed(t *testing.T, b *brokertest.Broker) {
	for _, line := range []string{"browse audit", "restore audit", "restore audit --to tap", "browse tap --id 1", "restore tap --id 1"} {
		mentions(t, ctlAs(t, b, "shop", 1, "trash "+line), "a Kafka ACL denies read on topic 'pay'")
	}
	mentions(t, ctlAs(t, b, "shop", 1, "delete-queue tap --permanent"), "a Kafka ACL denies")
	mentions(t, ctlAs(t, b, "shop", 0, "trash restore . --pattern"), "1 message restored")
	mentions(t, ctlAs(t, b, "shop", 0, "trash list"), "no entries")
	mentions(t, ctlAs(t, b, "shop", 0, "trash empty --all"), "0 messages")
	if shown := ctlAs(t, b, "shop", 0, "browse tap"); strings.Contains(shown, "salary") || !strings.Contains(shown, "own") {
		t.Errorf("the restored queue has:\n%s", shown)
	}
	for _, queue := range []string{"audit", "tap"} {
		mentions(t, ctlAs(t, b, "guest", 0, "trash browse "+queue), "salary")
	}
}

func TestDenyCoversTheTrashAfterACrashAndInABackup(t *testing.T) {
	start := func(data string) *brokertest.Broker { return brokertest.Start(t, brokertest.Options{Data: data}) }
	data := t.TempDir()
	b := start(data)
	cutRoutesOfDeniedMessages(t, b)
	archive, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	command(t, 0, data, "ctl", "backup", archive)
	b.Kill()
	expectDeniedMessagesClosed(t, start(data))
	command(t, 0, restored, "restore", archive)
	expectDeniedMessagesClosed(t, start(restored))
}

func TestDenyCoversTheTrashAfterAFailover(t *testing.T) {
	c := brokertest.StartCluster(t, brokertest.Options{})
	first := c.Leader(t)
	cutRoutesOfDeniedMessages(t, first)
	first.Kill()
	expectDeniedMessagesClosed(t, c.Leader(t))
}

func TestPermanentDeletionLeavesNothingUnmentioned(t *testing.T) {
	s := openSession(t, t.TempDir(), "--default-user", "admin", "--default-pass", "secret")
	for _, line := range []string{
		"declare-queue q", "publish amq.default q purged", "purge q", "delete-queue q", "trash restore q --id 2",
		"create-topic t", "publish amq.default t record", "delete-topic t", "create-topic t",
	} {
		s.ctl(line)
	}
	mentions(t, s.ctl("delete-queue q --permanent --dry-run"), "loses 1 message", "erased from its trash")
	s.ctl("delete-queue q --permanent")
	for _, line := range []string{"delete-topic t --permanent --dry-run", "delete-topic t --permanent"} {
		mentions(t, s.ctl(line), `"firemq ctl trash empty t"`)
	}
	s.ctl("trash empty t")
	s.Kill()
	mentions(t, openSession(t, s.data).ctl("trash list"), "no entries")
}
