//go:build unix

package fixes_test

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var scenarios = map[string]func(*rig){
	"paused": pausedQueue, "dead letters": deadLetters, "unrouted": unrouted, "stuck": stuckConsumer,
	"no credit": noCredit, "poison": poison, "oversized": oversized, "retained": retained,
	"terminated": terminatedShovel, "refused": refusedMessage, "upstream": missingUpstream,
	"kafka": kafka, "limits": limits, "storage": storage, "bucket": bucket, "cluster": cluster,
	"trash": droppedToTrash, "full queue": fullQueue, "full exchange": fullExchange, "long stream": longStream,
	"open segment": openSegment, "small queues": smallQueues, "owner limits": ownerLimits,
	"blocked group": blockedGroup, "default password": defaultPassword,
}

func TestEveryFixWorks(t *testing.T) {
	c := newCoverage(t)
	selected := 0
	for title, scenario := range scenarios {
		t.Run(title, func(t *testing.T) {
			selected++
			t.Parallel()
			scenario(&rig{T: t, coverage: c})
		})
	}
	t.Cleanup(func() {
		for command, ran := range c.ran {
			if !ran && selected == len(scenarios) {
				t.Errorf("a finding offers %q, but no scenario has run it", command)
			}
		}
	})
}

func pausedQueue(r *rig) {
	r.startWithQueue(object{})
	r.shell(`firemq ctl pause-queue --vhost "$1" -- "$2"`, vhost, name)
	r.resolve("queue-paused")
	r.contains(r.follow("messages-without-consumer"), "payload")
}

// The broker listens on loopback, so only a trusted proxy makes it reachable.
func defaultPassword(r *rig) {
	r.start(brokertest.Options{Flags: []string{"--trusted-proxies", "127.0.0.1"}})
	r.put(object{"password": "guest", "tags": "monitoring"}, "users", name)
	r.contains(r.shell("firemq ctl diagnose"), "WARNING  user "+name+": Remote clients can log in")
	r.resolve("default-password", "hunter2")
}

func blockedGroup(r *rig) {
	r.startWithQueue(object{"x-group-by": "routing-key"})
	r.publish("", name, amqp.Publishing{})
	must.Receive(r, must.Get(r.channel(0).Consume(name, "worker", false, false, false, false, nil))(r))
	r.contains(r.follow("group-blocked"), "blocked: 1 of 1 group, with 1 ready message")
}

func deadLetters(r *rig) {
	r.startWithQueue(deadLetterTo(name + "dead"))
	r.declare(name+"dead", object{})
	must.Succeed(r, must.Receive(r, r.consume(r.channel(0))).Reject(false))
	r.awaitReady(name+"dead", 1)
	r.contains(r.follow("messages-without-consumer"), "rejected")
}

func unrouted(r *rig) {
	r.startWithQueue(object{})
	ch := r.channel(0)
	must.Succeed(r, ch.QueueBind(name, "right-key", "amq.direct", false, nil))
	must.Eventually(r, "a publish follows a sample", func() bool {
		must.Succeed(r, ch.Publish("amq.direct", "wrong-key", false, false, amqp.Publishing{}))
		return r.finding("nothing-routed") != nil
	})
	r.contains(r.follow("nothing-routed"), "right-key")
}

func stuckConsumer(r *rig) {
	r.startWithQueue(object{})
	must.Receive(r, r.consume(r.channel(0)))
	r.contains(r.follow("consumer-without-prefetch"), "worker")
	r.awaitReady(name, 1)
}

func noCredit(r *rig) {
	r.startWithQueue(object{})
	conn := must.Get(amqp10.Dial(r.Context(), r.broker.AMQPURL, &amqp10.ConnOptions{HostName: "vhost:" + vhost}))(r)
	defer conn.Close()
	session := must.Get(conn.NewSession(r.Context(), nil))(r)
	must.Get(session.NewReceiver(r.Context(), "/queues/"+url.PathEscape(name), &amqp10.ReceiverOptions{Credit: -1}))(r)
	r.contains(r.follow("consumers-do-not-read"), "$(echo d)")
}

func poison(r *rig) {
	r.startWithQueue(object{})
	ch := r.channel(0)
	deliveries := r.consume(ch)
	must.Eventually(r, "the message counts as poison", func() bool {
		must.Succeed(r, must.Receive(r, deliveries).Reject(true))
		return r.finding("redelivered-without-end") != nil
	})
	fixes := r.commands("redelivered-without-end")
	held := must.Receive(r, deliveries)
	r.paste(fixes[0])
	must.Succeed(r, held.Reject(true))
	r.awaitReady(name, 1)
	for _, fix := range fixes[1:] {
		r.paste(fix)
	}
	r.publish("", name, amqp.Publishing{Body: []byte("next")})
	r.contains(string(must.Receive(r, deliveries).Body), "next")
}

func oversized(r *rig) {
	r.startWithQueue(object{})
	_, _, err := r.channel(8192).Get(name, false)
	if err == nil {
		r.Fatal("the headers fit into a small frame")
	}
	r.awaitReady(name, 1)
	r.resolve("message-too-large")
	r.awaitReady("too-large", 1)
}

func retained(r *rig) {
	r.start(brokertest.Options{})
	r.declare(name, object{"x-queue-type": "quorum", "x-delivery-limit": 0})
	r.publish("", name, amqp.Publishing{Body: make([]byte, 1<<20)})
	ch := r.channel(0)
	must.Receive(r, r.consume(ch))
	must.Succeed(r, ch.Close())
	replay := r.commands("dead-letters-retained")[0]
	r.declare("dead", object{})
	r.put(object{"pattern": "^-", "definition": object{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}}, "policies", vhost, "keep")
	r.awaitReady("dead", 1)
	r.paste(replay, "dead")
	r.awaitReady(name, 1)
}

func droppedToTrash(r *rig) {
	const code = "dropped-messages-in-trash"
	r.start(brokertest.Options{})
	for _, args := range []object{{"x-queue-type": "quorum", "x-delivery-limit": 0}, deadLetterTo("absent")} {
		r.declare(name, args)
		r.publish("", name, amqp.Publishing{DeliveryMode: amqp.Persistent})
		for fix, ready := range []int{1, 0} { // restore, then empty
			ch := r.channel(0)
			must.Succeed(r, must.Receive(r, r.consume(ch)).Reject(args["x-delivery-limit"] != nil))
			must.Succeed(r, ch.Close())
			r.contains(r.paste(r.commands(code)[fix]), "1 message")
			r.awaitEnd(code)
			r.awaitReady(name, ready)
		}
		must.Get(r.channel(0).QueueDelete(name, false, false, false))(r)
	}
}

// shovel moves the queue's messages to the queue "target", as a user.
func (r *rig) shovel(user string, reconnectDelay int) {
	uri := "amqp://" + user + "/" + url.PathEscape(vhost)
	definition := object{"src-uri": uri, "src-queue": name, "dest-uri": uri, "dest-queue": "target", "reconnect-delay": reconnectDelay}
	r.put(object{"value": definition}, "parameters", "shovel", vhost, name)
}

func terminatedShovel(r *rig) {
	r.startWithQueue(object{})
	r.declare("target", object{})
	r.shovel("mover:secret@"+r.broker.Addr("amqp"), 0)
	restart := r.commands("shovel-failing")[0]
	r.put(object{"password": "secret", "tags": ""}, "users", "mover")
	r.put(object{"configure": ".*", "write": ".*", "read": ".*"}, "permissions", vhost, "mover")
	r.paste(restart)
	r.awaitReady("target", 1)
}

func refusedMessage(r *rig) {
	r.startWithQueue(deadLetterTo("dead"))
	r.declare("dead", object{})
	r.declare("target", object{"x-max-length": 0, "x-overflow": "reject-publish"})
	r.shovel("", 1)
	r.resolve("shovel-message-refused")
	r.awaitReady("dead", 1)
}

func missingUpstream(r *rig) {
	r.startWithQueue(object{})
	definition := `{"uri": "` + r.broker.AMQPURL + `"}`
	r.put(object{"pattern": "^-", "definition": object{"federation-upstream": name}}, "policies", vhost, "follow")
	r.resolve("federation-upstream-missing", definition)
	r.put(object{"pattern": "^-", "definition": object{"federation-upstream-pattern": "^east"}}, "policies", vhost, "follow")
	r.resolve("federation-upstream-missing", "east", definition)
}

func kafka(r *rig) {
	r.start(brokertest.Options{Listeners: []string{"kafka"}, Flags: []string{"--kafka-vhost", vhost}})
	r.declare("events", object{"x-queue-type": "stream"})
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(r.broker.Addr("kafka")), kgo.TransactionalID(name),
		kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))(r)
	defer client.Close()
	produce := func(n int) {
		must.Succeed(r, client.BeginTransaction())
		records := make([]*kgo.Record, n)
		for i := range records {
			records[i] = &kgo.Record{Topic: "events", Value: []byte("x")}
		}
		must.Succeed(r, client.ProduceSync(r.Context(), records...).FirstErr())
	}
	produce(10_001)
	must.Succeed(r, client.EndTransaction(r.Context(), kgo.TryCommit))
	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, 0, -1)
	must.Succeed(r, kadm.NewClient(client).CommitAllOffsets(r.Context(), name, offsets))
	r.resolve("kafka-group-lagging")

	deny := kadm.NewACLs().Deny("User:misspelt").DenyHosts("*").Topics("events").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	must.Succeed(r, must.Get(kadm.NewClient(client).CreateACLs(r.Context(), deny))(r)[0].Err)
	r.contains(r.follow("kafka-deny-unused"), "misspelt")

	produce(1)
	r.resolve("kafka-transaction-open")
}

func limits(r *rig) {
	r.start(brokertest.Options{Flags: []string{"--max-connections", "1"}})
	r.channel(0)
	r.contains(r.paste(r.commands("connections-at-limit")[0]), "guest")
	for i, suspend := range []string{"rabbitmqctl stop_app", "rabbitmq-upgrade drain"} {
		r.shell(suspend)
		r.paste(r.commands("listeners-suspended")[i])
		r.awaitEnd("listeners-suspended")
	}
	r.broker.ForceMemoryAlarm(r, true)
	r.contains(r.follow("memory-alarm"), "MiB")
}

func storage(r *rig) {
	r.startWithQueue(object{})
	data := r.broker.Options.Data
	backup := filepath.Join(r.TempDir(), "definitions.json")
	r.shell(`firemq ctl export "$1"`, backup)
	must.Get(r.channel(0).QueueDelete(name, false, false, false))(r)
	r.pasteFixed("ctl import", backup)
	r.awaitReady(name, 0)

	r.broker.Stop(r)
	r.contains(r.pasteFixed("doctor --data", data), "segment")
	must.Succeed(r, os.WriteFile(filepath.Join(data, "losses.json"), []byte(`[{"reason": "checksum mismatch"}]`), 0o600))
	r.broker.Start(r)
	r.resolve("journal-damaged")
}

func bucket(r *rig) {
	options := brokertest.Options{Env: []string{"FIREMQ_BUCKET=file://" + r.TempDir()}}
	r.start(options)
	r.shell("firemq ctl bucket sync")
	r.broker.Stop(r)
	r.start(options)
	r.resolve("bucket-guest", "--yes") // the test has no terminal for the question
	r.contains(r.pasteFixed("ctl bucket status"), "writer")
	r.contains(r.pasteFixed("ctl bucket status --json"), `"state"`)
	r.contains(r.pasteFixed("bucket verify"), "point")
}

func cluster(r *rig) {
	nodes := brokertest.StartCluster(r, brokertest.Options{})
	lost := nodes.Followers(r)[0]
	r.broker = lost
	r.shell("rabbitmq-upgrade drain")
	r.resolve("cluster-node-drained")

	lost.Kill()
	r.broker = nodes.Without(lost).Leader(r)
	r.contains(r.follow("cluster-quorum-critical"), lost.Addr("cluster-listen"))
	r.resolve("cluster-node-unreachable")
	r.contains(r.pasteFixed("cluster recover --data", lost.Options.Data), "standalone")
}
