//go:build linux

package qualify

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// intruder is a user who must not see certain messages of a vhost. Each of them contains paddingHeader.
type intruder struct {
	*tenant
	user string // also its password, and the name of a queue that it may use
}

func (t *tenant) newIntruder(name, permitted string) intruder {
	t.healthy().call("PUT", "/api/users/"+name, arguments{"password": name, "tags": "policymaker"})
	t.put("permissions", name, arguments{"configure": permitted, "write": permitted, "read": permitted})
	t.declare(name, nil)
	i := intruder{t, name}
	// A refusal proves something only if the user may fill and read a queue of its own.
	own := []string{"trash", "restore", name, "--to", name, "--dry-run"}
	if result := i.runAsUser(own...); result.Code != 0 && !strings.Contains(result.Stderr, "low on memory or disk") {
		t.Fatalf("%v fails for the user %s: %s", own, name, result.Stderr)
	}
	return i
}

func (i intruder) runAsUser(command ...string) brokertest.Result {
	login := []string{"--vhost", i.name, "--url", "http://" + pick(i.campaign, i.members...).Addr("http"), "--user", i.user, "--pass", i.user}
	return brokertest.Run(i, "", nil, slices.Concat([]string{"ctl"}, command, login)...)
}

// try runs a command, which may fail, but must show none of the messages.
func (i intruder) try(command ...string) {
	result := i.runAsUser(command...)
	if result.Code == 2 {
		i.Fatalf("%v is not a valid command: %s", command, result.Stderr)
	}
	if strings.Contains(result.Stdout, paddingHeader) {
		i.Fatalf("access: %v shows a message to the user %s", command, i.user)
	}
}

// tryCommands takes each way to the messages of a queue, including those in the trash.
func (i intruder) tryCommands(queue string) {
	for _, command := range [][]string{
		{"browse", queue}, {"get", queue}, {"trash", "browse", queue}, {"trash", "restore", queue, "--to", i.user},
		{"copy", queue, i.user, "--all"}, {"move", queue, i.user, "--all"}, {"browse", i.user},
	} {
		i.try(command...)
	}
}

// tryClients needs a queue or a stream with messages, because a client that is not refused waits for one.
func (i intruder) tryClients(name string, clients ...func(string, *sink) client) {
	s := i.load.newSink("the user "+i.user+" of "+name, denied)
	for _, read := range clients {
		ctx, cancel := context.WithTimeout(i.Context(), *patience)
		err := read(name, s)(ctx, pick(i.campaign, i.nodes...).as(i.user))
		waited := ctx.Err() != nil
		cancel()
		must.Succeed(i, i.load.err())
		if waited {
			i.Fatalf("access: a client of %s was not refused: %v", s.name, err)
		}
	}
}

var queueClients = []func(string, *sink) client{consumeAMQP, consumeAMQP10, consumeFMQ1, consumeSTOMP}

// trespass uses a user who may only use a queue of its own.
func (r *round) trespass() {
	t, queue := r.archival, "drops"
	if len(r.archives) > 0 && r.rng.IntN(2) == 0 {
		a := pick(r.campaign, r.archives...)
		t, queue = a.tenant, a.queue
	}
	visitor := t.newIntruder("visitor", `^(visitor|amq\.default)$`)
	visitor.tryCommands(queue)
	visitor.tryClients(queue, queueClients...)
}

// trespassOnTopic uses a user who has all permissions, and a Deny for a topic. A queue has copies of
// the topic's messages. The operator removes both, and the routes between them, in a random order.
func (r *round) trespassOnTopic() {
	if !r.has("kafka acls") {
		return
	}
	r.releaseDisks()
	t := r.metered
	topic, copies := r.newName("secret"), r.newName("copies")
	partition := topic + "-0"
	auditor := t.newIntruder("auditor", ".*")
	t.mustRun("add-kafka-acl", auditor.user, "deny", "read", "topic", topic)
	t.mustRun("create-topic", topic, "--partitions", "2")
	t.declare(copies, nil)
	t.bind(topic, copies, "0")
	t.mustRun("publish", topic, "0", paddingHeader)
	if !strings.Contains(t.mustRun("browse", copies).Stdout, paddingHeader) {
		r.Fatal("the operator cannot see the message either, so this step checks nothing")
	}
	auditor.tryClients(copies, queueClients...)
	auditor.tryClients(partition, readStreamAMQP, func(stream string, s *sink) client { return readKafka(topic, 0, stream, s) })
	auditor.try("unbind", topic, copies, "--key", "0")
	auditor.try("set-policy", copies, "^"+copies+"$", `{"max-length":0,"dead-letter-exchange":"","dead-letter-routing-key":"auditor"}`)
	auditor.tryCommands(copies)

	t.mustRun("purge", copies)
	actions := []func(){
		func() { t.healthy().call("DELETE", t.path("bindings", "e/"+topic+"/q/"+copies+"/0"), nil) },
		func() { t.mustRun("delete-queue", copies) },
		func() { t.mustRun("delete-topic", topic) },
		r.injectFault,
	}
	for _, i := range r.rng.Perm(len(actions)) {
		actions[i]()
		r.healthy()
		auditor.tryCommands(pick(r.campaign, copies, partition))
	}
	auditor.try("trash", "restore", topic, "--to", r.newName("public"))
	auditor.tryCommands(fmt.Sprint("public-", r.names, "-0"))
}
