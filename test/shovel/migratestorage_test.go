//go:build linux

package shovel_test

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var storageCases = map[string]func(relocation){
	"dev": devBrokerIsRefused, "container": containerIsRefused, "non-durable": nonDurableQueueIsRefused,
	"temporary": temporaryQueuesAreRefused, "differences": differencesAreNamed, "same": sameObjectsAreNotNamed,
	"tmpfs": tmpfsIsRefused, "dead-letters": missingDeadLetterExchangeIsRefused, "retention": streamWithRetentionIsRefused,
	"classic": classicQueueIsRefused, "fsync": disabledFsyncIsNamed,
}

func TestMigrateChecksItsDestination(t *testing.T) {
	t.Parallel()
	relocateAll(t, startWithStreams(t), storageCases)
}

func TestInteropMigrateChecksItsDestination(t *testing.T) {
	relocateAll(t, startRabbitMQWith(t, brokertest.RabbitMQOptions{Listeners: []string{"stream"}}), storageCases)
}

// to replaces the destination.
func (r relocation) to(o brokertest.Options) relocation {
	o.Listeners = []string{"stream"}
	r.dest = newTenant(nodeOf(r, brokertest.Start(r, o)), r.src.vhost)
	return r
}

// wantRefusal expects both the dry run and the run to name a cause.
func (r relocation) wantRefusal(parts ...string) {
	r.Helper()
	contains(r, r.migrate(0, "--dry-run"), parts...)
	contains(r, r.migrate(1), parts...)
}

func lacks(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) {
			t.Errorf("want no %q in:\n%.3000s", part, text)
		}
	}
}

func volatileBrokerIsRefused(r relocation, cause string) {
	r.src.declare("jobs", object{"x-queue-type": "quorum"})
	r.src.fill("jobs", 100, 16)
	r.src.declare("log", streamType)
	r.src.fill("log", 5, 16)
	where := "' in vhost '" + r.src.vhost + "' is "
	r.wantRefusal("queue 'jobs"+where+"not moved: "+cause, "stream 'log"+where+"not copied: "+cause)
	r.wantDepths("jobs", 100, 0)
	equal(r, "the stream's copy", r.dest.depth("log"), 0)

	contains(r, r.migrate(0, "--allow-drops"), "moved because of --allow-drops: "+cause, "5 stream messages copied")
	r.wantDepths("jobs", 0, 100)
}

func devBrokerIsRefused(r relocation) {
	r = r.to(brokertest.Options{Flags: []string{"--dev"}})
	volatileBrokerIsRefused(r, "the destination keeps messages only in memory")

	r.src.call("PUT", r.src.path("queues", "scratch"), object{"durable": false})
	r.src.fill("scratch", 3, 16)
	r.migrate(0, "--queues", "scratch") // the source would not have stored them either
	r.wantDepths("scratch", 0, 3)
}

func tmpfsDir(t testing.TB) string {
	dir := must.Get(os.MkdirTemp("/dev/shm", "firemq"))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func tmpfsIsRefused(r relocation) {
	r = r.to(brokertest.Options{Data: tmpfsDir(r), Flags: []string{"--disk-free-limit", "0"}})
	volatileBrokerIsRefused(r, "the destination's data directory ") // the rest differs if the tests run in a container
}

func containerIsRefused(r relocation) {
	data := tmpfsDir(r)
	o := brokertest.Options{Data: data, Env: []string{"container=oci"}, Flags: []string{"--disk-free-limit", "0"}}
	volatileBrokerIsRefused(r.to(o), "the destination's data directory "+data+" is on a file system in memory")
}

func nonDurableQueueIsRefused(r relocation) {
	r.src.declare("jobs", object{"x-queue-type": "quorum", "x-dead-letter-exchange": "dead"})
	r.src.fill("jobs", 100, 16)
	r.dest.call("PUT", r.dest.path("queues", "jobs"), object{"durable": false})
	r.wantRefusal("is not moved: the destination's queue is not durable", "loses transient messages",
		`differs in type (source: "quorum", destination: "classic"), durable (source: true, destination: false), `+
			`x-dead-letter-exchange (source: "dead", destination: none)`)
	r.wantDepths("jobs", 100, 0)

	r.dest.call("DELETE", r.dest.path("queues", "jobs"), nil) // as the error advises
	r.migrate(0)
	r.wantDepths("jobs", 0, 100)
}

func temporaryQueuesAreRefused(r relocation) {
	for _, name := range []string{"auto-delete", "exclusive"} {
		r.src.declare(name, object{})
		r.src.fill(name, 10, 16)
		must.Get(r.dest.channel().QueueDeclare(name, true, name == "auto-delete", name == "exclusive", false, nil))(r)
	}
	r.wantRefusal("is not moved: the destination's queue is auto-delete", "is not moved: the destination's queue is exclusive")
	equal(r, "messages on the source", r.src.depth("auto-delete")+r.src.depth("exclusive"), 20)
}

func differencesAreNamed(r relocation) {
	r.src.call("PUT", r.src.path("exchanges", "ev"), object{"type": "topic", "durable": true})
	r.dest.call("PUT", r.dest.path("exchanges", "ev"), object{"type": "direct", "durable": true})
	r.src.declare("log", object{"x-queue-type": "stream", "x-max-age": "7D"})
	r.dest.declare("log", object{"x-queue-type": "stream", "x-max-age": "1h"})
	const stays = "' in vhost 'differences' exists on the destination and stays as it is, although it differs in "
	for _, flag := range []string{"--dry-run", "--definitions-only", "--messages-only"} {
		contains(r, r.migrate(0, flag), "exchange 'ev"+stays+`type (source: "topic", destination: "direct")`,
			"queue 'log"+stays+`x-max-age (source: "7D", destination: "1h")`)
	}
}

func sameObjectsAreNotNamed(r relocation) {
	r.src.declare("plain", object{})
	r.src.declare("limited", object{"x-queue-type": "quorum", "x-max-length-bytes": 10_000_000_000, "own": object{"a": []any{1, 0.5}}})
	r.src.declare("log", streamType)
	r.src.call("PUT", r.src.path("exchanges", "ev"), object{"type": "topic", "durable": true, "arguments": object{"alternate-exchange": "a"}})
	r.migrate(0, "--definitions-only")
	lacks(r, r.migrate(0, "--dry-run"), "in vhost 'same' exists on the destination")
}

func missingDeadLetterExchangeIsRefused(r relocation) {
	r.src.declare("argument", object{"x-dead-letter-exchange": "amq.fanout"})
	r.src.declare("policy", object{})
	r.src.govern("policies", "policy", object{"dead-letter-exchange": "amq.fanout"})
	r.src.declare("unbound", object{"x-dead-letter-exchange": "amq.fanout"})
	r.dest.declare("argument", object{})
	r.dest.declare("unbound", object{"x-dead-letter-exchange": "amq.direct"})
	r.migrate(0, "--definitions-only")
	r.dest.call("DELETE", r.dest.path("policies", "policy"), nil)
	for _, name := range []string{"argument", "policy", "unbound"} {
		r.src.fill(name, 10, 16)
		refusal := "queue '" + name + "' in vhost 'dead-letters' is not moved: FireMQ could drop messages: its expired messages reach no"
		contains(r, r.migrate(0, "--dry-run", "--messages-only"), refusal)
		r.migrate(1, "--queues", name)
		r.wantDepths(name, 10, 0)
	}
	contains(r, r.migrate(0, "--allow-expiry"), "\n30 messages moved")
}

func streamWithRetentionIsRefused(r relocation) {
	r.dest.declare("age", object{"x-queue-type": "stream", "x-max-age": "1h"})
	r.dest.declare("size", object{"x-queue-type": "stream", "x-max-length-bytes": 1_000_000})
	r.dest.declare("policy", streamType)
	r.src.govern("policies", "policy", object{"max-length-bytes": 1_000_000}) // which the import has yet to copy
	r.dest.declare("unlimited", streamType)
	r.src.declare("unlimited", object{"x-dead-letter-exchange": "amq.fanout"})
	r.src.fill("unlimited", 10, 16)
	limited := []string{"age", "size", "policy"}
	var refusals []string
	for _, name := range limited {
		r.src.declare(name, object{})
		r.src.fill(name, 10, 16)
		refusals = append(refusals, "queue '"+name+"' in vhost 'retention' is not moved: the destination's queue is a stream whose retention")
	}
	r.wantRefusal(refusals...)
	r.wantDepths("unlimited", 0, 10)
	for _, name := range limited {
		r.wantDepths(name, 10, 0)
	}
	contains(r, r.migrate(0, "--allow-drops"), "\n30 messages moved")
}

func classicQueueIsRefused(r relocation) {
	r.src.declare("jobs", object{"x-queue-type": "quorum"})
	r.src.fill("jobs", 10, 16)
	r.dest.declare("jobs", object{})
	r.wantRefusal("is not moved: the destination's queue is classic")
	r.wantDepths("jobs", 10, 0)
	r.migrate(0, "--allow-drops")
	r.wantDepths("jobs", 0, 10)
}

func disabledFsyncIsNamed(r relocation) {
	const warning = "warning: the destination runs with --fsync=false"
	r.src.declare("jobs", object{})
	r.src.fill("jobs", 10, 16)
	lacks(r, r.migrate(0, "--dry-run"), warning)
	r = r.to(brokertest.Options{Data: r.TempDir(), Flags: []string{"--fsync=false"}})
	contains(r, r.migrate(0, "--dry-run"), warning)
	contains(r, r.migrate(0), warning)
	r.wantDepths("jobs", 0, 10)
}
