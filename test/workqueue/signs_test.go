package workqueue

import (
	"net/http"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestPolicyThatEndsTheOrderWarns(t *testing.T) {
	const (
		fair    = `set-policy fair .* {"group-concurrency":20}`
		capped  = `set-operator-policy cap .* {"group-concurrency":1} --apply-to queues`
		ordered = `set-policy ordered .* {"group-concurrency":1} --priority 1`
		file    = `{"policies":[{"vhost":"/","name":"fair","pattern":".*","apply-to":"queues","definition":{"group-concurrency":20}}]}`
	)
	for _, c := range []struct {
		before  []string
		command string
	}{
		{nil, fair},
		{nil, "import -"},
		{nil, "import - --strict"},
		{[]string{ordered, fair}, "delete-policy ordered"},
		{[]string{capped, fair}, "clear-operator-policy cap"},
		{[]string{capped, fair}, `set-operator-policy cap .* {"group-concurrency":2} --apply-to queues`},
	} {
		t.Run(c.command, func(t *testing.T) {
			b := start(t)
			warns := func(line string, want bool) {
				t.Helper()
				r := brokertest.Run(t, file, nil, append([]string{"ctl", "--url", b.API.URL}, strings.Fields(line)...)...)
				out := r.Stdout + r.Stderr
				named := strings.Count(out, "warning: The order per key ends in queue 'jobs' in vhost '/', because") == 1
				if r.Code != 0 || named != want || strings.Contains(out, "order per key") != want {
					t.Fatalf("%s: %+v", line, r)
				}
			}
			declare(t, b, "jobs", byCustomer)
			declare(t, b, "plain", nil)
			declare(t, b, "pinned", arguments{"x-group-by": "routing-key", "x-group-concurrency": 1})
			for _, line := range c.before {
				warns(line, false)
			}
			warns(c.command+" --dry-run", true)
			warns(c.command, true)
			b.AwaitLog(t, "a policy change ends the order per key.*jobs")
			warns(fair, false)
		})
	}
}

func TestMessagesWithoutAKeyAreCountedAndCanBeRefused(t *testing.T) {
	b := start(t)
	declare(t, b, "q", byCustomer)
	declare(t, b, "plain", nil)
	declare(t, b, "expiring", arguments{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
	ch := dialAMQP(t, b.AMQPURL)
	must.Succeed(t, ch.Confirm(false))
	accepts := func(queue, header string, want bool) {
		t.Helper()
		m := amqp.Publishing{Headers: amqp.Table{header: "a"}}
		if must.Get(ch.PublishWithDeferredConfirm("", queue, false, false, m))(t).Wait() != want {
			t.Fatalf("%s with the header %s: want accepted = %v", queue, header, want)
		}
	}
	shows := func(path, text string, want bool) {
		t.Helper()
		if body := b.API.Call(t, "GET", path, nil); strings.Contains(body, text) != want {
			t.Fatalf("%s: want %q = %v", path, text, want)
		}
	}
	require := func(value string) {
		b.API.Call(t, "PUT", "/api/policies/%2F/p", `{"pattern":".*","definition":{"require-group-key":`+value+`}}`)
	}
	const report, counter = "/api/health/report", `firemq_queue_messages_without_group_key_total{vhost="/",queue=`
	accepts("q", "customer", true)
	shows(report, "group-key-missing", false)
	accepts("q", "Customer", true)
	shows(report, "group-key-missing", true)
	shows("/metrics", counter+`"q"} 1`, true)
	shows("/metrics", counter+`"plain"}`, false)

	require("true")
	accepts("q", "Customer", false)
	accepts("q", "customer", true)
	accepts("plain", "Customer", true)
	accepts("expiring", "Customer", true)
	await(t, b, "q", func(s queueState) bool { return s.Ready == 4 }) // with the dead letter
	shows("/metrics", counter+`"q"} 3`, true)
	shows(report, "The queue refuses such a publish.", true)
	b.AwaitLog(t, "publish refused.*requires a group key")
	b.Kill()
	b.Start(t)
	ch = dialAMQP(t, b.AMQPURL)
	must.Succeed(t, ch.Confirm(false))
	accepts("q", "Customer", false)

	require("false")
	accepts("q", "Customer", true)
	shows(report, "group-key-missing", false)
}

func TestMetricsShowBlockedGroups(t *testing.T) {
	b := start(t)
	declare(t, b, "q", byCustomer)
	blocked := func(want string) {
		t.Helper()
		must.Eventually(t, want+" blocked groups", func() bool {
			return strings.Contains(b.API.Call(t, "GET", "/metrics", nil), `firemq_queue_groups_blocked{vhost="/",queue="q"} `+want+"\n")
		})
	}
	const keys = "aabbc"
	must.Succeed(t, fill(t.Context(), dialFire(t, b), "q", len(keys), func(i int) (string, []byte) { return keys[i : i+1], nil }))
	blocked("0")
	deliveries := must.Get(dialAMQP(t, b.AMQPURL).Consume("q", "", false, false, false, false, nil))(t)
	blocked("2")
	must.Succeed(t, must.Receive(t, deliveries).Ack(false))
	blocked("1")
	b.API.Call(t, "DELETE", "/api/queues/%2F/q/contents", nil)
	blocked("0")
}

// An older leader would drop the key.
func TestRollingUpgradeForRequiredKeys(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	const path, body = "/api/policies/%2F/p", `{"pattern":"q","definition":{"require-group-key":true}}`
	cluster := brokertest.StartCluster(t, brokertest.Options{Binary: previous})
	for i, node := range cluster {
		node.Stop(t)
		if i == len(cluster)-1 {
			status, text := cluster.Without(node).Leader(t).API.Request("PUT", path, body)
			if status != http.StatusBadRequest || !strings.Contains(text, "older release") {
				t.Errorf("%d %s", status, text)
			}
		}
		node.Options.Binary = brokertest.Binary(t)
		node.Start(t)
		cluster.Leader(t)
	}
	must.Eventually(t, "the leader to learn the last node's release", func() bool {
		_, err := cluster.Leader(t).API.Try("PUT", path, body)
		return err == nil
	})
}
