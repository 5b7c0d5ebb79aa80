//go:build unix

package fixes_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// In these tests, the rig's vhost has a bug, and the vhost "payments" is its neighbour.

const pollInterval = 50 * time.Millisecond

var culprit = "Vhost '" + regexp.QuoteMeta(vhost) + "'"

// onOneAndThreeNodes connects the clients of the cluster to a follower.
func onOneAndThreeNodes(t *testing.T, o brokertest.Options, test func(r *rig, leader *brokertest.Broker)) {
	t.Run("one node", func(t *testing.T) {
		r := &rig{T: t, coverage: newCoverage(t)}
		r.start(o)
		r.addNeighbour()
		test(r, r.broker)
	})
	t.Run("three nodes", func(t *testing.T) {
		nodes := brokertest.StartCluster(t, o)
		r := &rig{T: t, coverage: newCoverage(t), broker: nodes.Followers(t)[0]}
		r.addVHost(vhost, "guest")
		r.addNeighbour()
		test(r, nodes.Leader(t))
	})
}

func (r *rig) addNeighbour() {
	r.put(object{"password": "secret", "tags": "management"}, "users", "clerk")
	r.addVHost("payments", "clerk")
	login := []amqp.Authentication{&amqp.PlainAuth{Username: "clerk", Password: "secret"}}
	conn := must.Get(amqp.DialConfig(r.broker.AMQPURL, amqp.Config{Vhost: "payments", SASL: login}))(r)
	defer conn.Close()
	ch := must.Get(conn.Channel())(r)
	must.Get(ch.QueueDeclare("invoices", true, false, false, false, nil))(r)
	r.fill(ch, "", "invoices", 2)
}

// run gives a case a new vhost.
func (r *rig) run(title string, test func(*rig)) {
	r.Run(title, func(t *testing.T) { test(&rig{T: t, coverage: r.coverage, broker: r.broker}) })
	r.broker.API.Call(r, "DELETE", api.Path("vhosts", vhost)+"?permanent=true", nil)
	r.addVHost(vhost, "guest")
}

// awaitReport waits until the status and the findings, as one line, match a pattern.
func (r *rig) awaitReport(reader brokertest.API, pattern string) (text string) {
	r.Helper()
	must.Succeed(r, must.Poll(pollInterval, must.Timeout, func() error {
		var report api.Report
		reader.Get(r, "/api/health/report?patience=0", &report)
		text = fmt.Sprintf("%s %v", report.Status, report.Findings)
		if !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("no %s in %.3000s", pattern, text)
		}
		return nil
	}))
	return text
}

func (r *rig) lacks(text, pattern string) {
	r.Helper()
	if found := regexp.MustCompile(pattern).FindString(text); found != "" {
		r.Errorf("unexpected %q in %s", found, text)
	}
}

// blames checks one finding for both readers, and returns their reports.
func (r *rig) blames(code, details string) string {
	r.Helper()
	full := r.awaitReport(r.broker.API, code+"[^}]*"+culprit+"[^}]*"+details)
	partial := r.awaitReport(r.broker.API.As("clerk", "secret"), code+"[^}]*Another vhost")
	r.lacks(partial, `\$vhost|clicks|guest`)
	return full + partial
}

func (r *rig) setNodeLimit(node *brokertest.Broker, limit, size string) {
	overview := struct{ Node string }{"firemq@" + node.Name}
	if node.Name == "" {
		node.API.Get(r, "/api/overview", &overview)
	}
	node.API.Call(r, "PUT", api.Path("nodes", overview.Node, "limits"), object{limit: size})
}

func fillStream(r *rig, messages int) {
	r.declare("clicks", object{"x-queue-type": "stream"})
	r.fill(r.channel(0), "", "clicks", messages)
}

func fillExchange(r *rig, messages int) {
	r.declareHolder("clicks")
	r.fill(r.channel(0), "clicks", "", messages)
}

func fillQueue(r *rig, messages int) {
	r.declare("clicks", object{})
	r.fill(r.channel(0), "", "clicks", messages)
}

func fillUnacked(r *rig, messages int) {
	fillQueue(r, messages)
	must.Get(r.channel(0).Consume("clicks", "", false, false, false, false, nil))(r)
}

func fillManyQueues(r *rig, messages int) {
	ch := r.channel(0)
	for i := range messages {
		q := must.Get(ch.QueueDeclare(fmt.Sprint("clicks", i), true, false, false, false, nil))(r)
		r.fill(ch, "", q.Name, 1)
	}
}

func TestDiskAlarmNamesItsCause(t *testing.T) {
	onOneAndThreeNodes(t, brokertest.Options{}, func(r *rig, leader *brokertest.Broker) {
		for _, c := range []struct {
			title, want string
			fill        func(*rig, int)
		}{
			{"stream", `stream 'clicks' \(3\.\d MiB\)`, fillStream},
			{"held", `exchange 'clicks' \(3\.\d MiB of delayed messages`, fillExchange},
			{"ready", `queue 'clicks' \(3\.\d MiB\)`, fillQueue},
			{"unacked", `queue 'clicks' \(3\.\d MiB, mostly unacknowledged`, fillUnacked},
			{"many queues", `and 37 more with 3\.\d MiB`, fillManyQueues},
		} {
			r.run(c.title, func(r *rig) {
				c.fill(r, 40)
				r.setNodeLimit(r.broker, "disk_free", "1000000GB")
				defer r.setNodeLimit(r.broker, "disk_free", "50MB")
				r.lacks(r.blames("disk-usage", c.want), "purge|set-policy")
				if text := r.shell("firemq ctl diagnose --patience 0"); strings.Count(text, "\n") > 70 {
					r.Errorf("the report is too long:\n%s", text)
				}
				metrics := leader.API.Call(r, "GET", "/metrics", nil)
				if !regexp.MustCompile(`firemq_object_disk_bytes\{.*name="clicks0?"\} \d{5}`).MatchString(metrics) {
					r.Error("the metrics lack the object's size")
				}
				r.lacks(metrics, "clerk")
			})
		}
	})
}

func TestLeakedDefinitionsNameTheirOwner(t *testing.T) {
	// Large arguments fill the budget with few objects.
	args := amqp.Table{"note": strings.Repeat("n", 16_000)}
	declare := func(exclusive bool) func(*amqp.Channel, string) error {
		return func(ch *amqp.Channel, name string) error {
			_, err := ch.QueueDeclare(name, !exclusive, false, exclusive, true, args)
			return err
		}
	}
	bind := func(ch *amqp.Channel, key string) error { return ch.QueueBind(name, key, "amq.direct", true, args) }
	onOneAndThreeNodes(t, brokertest.Options{}, func(r *rig, leader *brokertest.Broker) {
		for _, c := range []struct {
			title, want string
			leak        func(*amqp.Channel, string) error
		}{
			{"exclusive queues", "User 'guest' has 850 exclusive queues[^}]*max-queues", declare(true)},
			{"queues", "851 queues[^}]*max-queues", declare(false)},
			{"bindings", "850 bindings[^}]*max-bindings", bind},
		} {
			r.run(c.title, func(r *rig) {
				r.declare(name, object{})
				ch := r.channel(0)
				closed := ch.NotifyClose(make(chan *amqp.Error, 1))
				for i := range 850 {
					must.Succeed(r, c.leak(ch, fmt.Sprint("clicks", i)))
				}
				must.Get(ch.QueueDeclarePassive(name, true, false, false, false, nil))(r) // awaits the leak
				r.setNodeLimit(leader, "memory", "32MiB")
				r.blames("definitions-near-limit", c.want)
				if c.title == "exclusive queues" {
					r.setNodeLimit(leader, "memory", "16MiB")
					r.lacks(r.blames("memory-alarm", c.want), "purge")
				}
				r.follow("definitions-near-limit", "850")
				r.setNodeLimit(leader, "memory", "1GB")
				r.awaitEnd("memory-alarm")
				must.Succeed(r, c.leak(ch, "next"))
				r.contains(must.Receive(r, closed).Reason, "limit in vhost")
				r.awaitReport(r.broker.API, "^warning .*"+limitReached)
			})
		}
	})
}

func TestLeakedConnectionsNameTheirOwner(t *testing.T) {
	o := brokertest.Options{OpenFiles: 256, Env: []string{"GOMAXPROCS=2"}, Flags: []string{"--metrics-auth", "all"}}
	onOneAndThreeNodes(t, o, func(r *rig, leader *brokertest.Broker) {
		_, value, _ := strings.Cut(r.broker.API.Call(r, "GET", "/metrics", nil), "\nrabbitmq_process_max_tcp_sockets ")
		var sockets int
		must.Get(fmt.Sscan(value, &sockets))(r)
		for range sockets - 1 {
			r.channel(0)
		}
		owner := "[^}]*" + culprit + `[^}]*User 'guest' has \d+ connections`
		r.awaitReport(r.broker.API, "open-files-near-limit"+owner)
		r.channel(0)
		r.awaitReport(r.broker.API, "open-files-at-limit"+owner)
		r.lacks(r.awaitReport(r.broker.API.As("clerk", "secret"), "invoices"), `\$vhost|guest`)
		r.contains(leader.API.Call(r, "GET", "/metrics", nil), fmt.Sprint(`firemq_user_connections{user="guest"} `, sockets))
		r.follow("open-files-at-limit", "10")
		r.awaitReport(r.broker.API, limitReached+"[^}]*max-connections")
	})
}
