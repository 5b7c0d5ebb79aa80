package shovel_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// fragile queues drop a message that is requeued.
var fragile = object{"x-queue-type": "quorum", "x-delivery-limit": 0}

func TestMessageFidelity(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t, "--extensions=false"), startFireMQ(t)
	headers := amqp.Table{
		"i8": int8(-1), "u8": byte(255), "i16": int16(-2), "u16": uint16(2), "i32": int32(3), "u32": uint32(math.MaxUint32),
		"i64": int64(math.MaxInt64), "f32": float32(1.5), "f64": 0.1, "bytes": []byte{0xff}, "void": nil,
		"time": time.Unix(1e9, 0), "decimal": amqp.Decimal{Scale: 2, Value: 1010}, "nested": amqp.Table{"list": []any{true, "x"}},
	}
	sent := amqp.Publishing{
		Headers: maps.Clone(headers), ContentType: "a", ContentEncoding: "b", DeliveryMode: 2, Priority: 3, CorrelationId: "c",
		ReplyTo: "d", Expiration: "600000", MessageId: "e", Timestamp: time.Unix(1e9, 0), Type: "f", UserId: "guest", Body: []byte("g"),
	}
	maps.Copy(sent.Headers, amqp.Table{"CC": []any{"other"}, "BCC": []any{"other"}, "x-delay": int32(500_000)})
	maps.Copy(headers, amqp.Table{"x-shovelled-cc": []any{"other"}, "x-delay": int64(-500_000)})
	src.declare("a", nil)
	dest.declare("other", nil)
	must.Succeed(t, src.channel().Publish("", "a", false, false, sent))
	dest.setShovel(object{
		"src-uri": src.addUser("app", "", ".*").amqp, "dest-add-forward-headers": true, "dest-publish-properties": object{"app_id": "moved"},
	})
	dest.awaitForwarded(1)
	d, _, err := dest.channel().Get("b", true)
	must.Succeed(t, err)
	contains(t, fmt.Sprint(d.Headers["x-shovelled"]), "shovel-name:s", "src-queue:a")
	if delete(d.Headers, "x-shovelled"); !reflect.DeepEqual(d.Headers, headers) {
		t.Errorf("got headers %#v", d.Headers)
	}
	equal(t, "properties", fmt.Sprintln(d.ContentType, d.ContentEncoding, d.DeliveryMode, d.Priority, d.CorrelationId, d.ReplyTo,
		d.Expiration, d.MessageId, d.Timestamp.Unix(), d.Type, d.UserId, d.AppId, string(d.Body)), "a b 2 3 c d 600000 e 1000000000 f guest moved g\n")
	equal(t, "copies through CC", dest.depth("other"), 0)
	contains(t, dest.call("GET", "/api/shovels", nil), `"src_uri":"amqp://127`)
	contains(t, dest.call("GET", "/api/connections", nil), "Shovel s")
	contains(t, dest.call("GET", "/metrics", nil), `firemq_shovel_forwarded_total{vhost="/",shovel="s"} 1`)
	dest.process.Stop(t)
	contains(t, dest.process.Output(), "shovel running", "component=shovel")
}

func TestDeleteAfterDuration(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", nil)
	n.fill("a", 10, 16)
	n.setShovel(object{"src-delete-after-duration": 1})
	n.awaitDeleted()
	equal(t, "moved and left", n.depth("a")+n.depth("b"), 10)
}

func TestDeleteAfter(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", nil)
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		n.fill("a", 3000, 16)
		n.setShovel(object{"ack-mode": mode, "src-delete-after": 1234})
		n.awaitDeleted()
		equal(t, mode, n.depth("b"), 1234)
		n.setShovel(object{"ack-mode": mode, "src-delete-after": "queue-length"})
		n.awaitDeleted()
		equal(t, "duplicates and leftovers", n.drain("b", 3000)+n.depth("a"), 0)
	}
	n.fill("a", 10, 16)
	n.setShovel(object{"src-delete-after": "queue-length", "src-prefetch-count": 1, "dest-queue": "late", "dest-predeclared": true})
	n.awaitReason("cannot route")
	n.call("DELETE", "/api/queues/%2F/a/contents", nil) // the measured length is never reached
	n.declare("late", nil)
	n.awaitDeleted()
	equal(t, "moved", n.depth("late"), 1)
}

func TestRefusalsLoseNothing(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", fragile)
	n.declare("b", object{"x-max-length": 7, "x-overflow": "reject-publish"})
	n.fill("a", 100, 16)
	n.setShovel(object{"dest-queue": nil, "dest-exchange": "x", "src-prefetch-count": 30})
	n.awaitReason("no exchange 'x'")
	n.call("PUT", "/api/exchanges/%2F/x", object{"type": "direct"})
	n.awaitReason("cannot route")
	n.call("POST", "/api/bindings/%2F/e/x/q/b", object{"routing_key": "a"})
	n.awaitReason("rejects messages")
	equal(t, "duplicates", n.drain("b", 100), 0)
	n.awaitForwarded(100)
}

func TestExchangeSourceAndDeletedQueue(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.setShovel(object{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "eu.*", "dest-queue-args": object{"x-max-length": 9}})
	n.awaitForwarded(0)
	n.call("DELETE", "/api/queues/%2F/b", nil)
	ch := n.channel()
	for _, key := range []string{"us.1", "eu.1"} {
		must.Succeed(t, ch.Publish("amq.topic", key, false, false, amqp.Publishing{Body: []byte(key)}))
	}
	n.awaitForwarded(1)
	d, _, _ := ch.Get("b", true)
	equal(t, "body", string(d.Body), "eu.1")
	contains(t, n.call("GET", "/api/queues/%2F/b", nil), `"x-max-length":9`)
}

func TestBackPressureAndReconnection(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t), startFireMQ(t)
	limit := func(free string) {
		result := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + dest.http}, "rabbitmqctl", "set_disk_free_limit", free)
		equal(t, result.Stderr, result.Code, 0)
	}
	src.declare("a", fragile)
	dest.declare("b", nil)
	src.fill("a", 48, 1<<20)
	limit("1000000GB")
	src.setShovel(object{"dest-uri": dest.amqp})
	src.awaitReason("low on disk")
	dest.kill() // the limit ends with the process
	src.awaitReason("cannot connect to the destination")
	if left := src.depth("a"); left < 16 {
		t.Errorf("the blocked shovel holds %d MiB", 48-left)
	}
	dest.launch()
	src.awaitForwarded(48)
	dest.drain("b", 48)

	limit("1000000GB")
	src.fill("a", 16, 1<<20)
	src.awaitReason("low on disk")
	src.call("DELETE", parameter, nil) // must not wait for the destination
	limit("1")
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.call("PUT", "/api/vhosts/private", object{})
	n.declare("payroll", nil)
	maker := n.addUser("maker", "policymaker", "^(a|b|amq.default)$")
	for uri, want := range map[string]int{"amqp:///private": 400, "amqps://?keyfile=key.pem": 401, "http://": 400} {
		status, _ := maker.api.Request("PUT", parameter, definition(object{"src-uri": uri}))
		equal(t, uri, status, want)
	}
	for _, uri := range []string{n.amqp, "amqp://guest:guest@"} {
		maker.setShovel(object{"src-uri": uri})
		n.awaitReason("loopback user")
	}
	maker.setShovel(over10("src", n, "a", object{"src-uri": withoutCredentials(n.amqp)}))
	n.awaitReason("anonymously")
	maker.setShovel(object{"src-uri": "amqp://maker:wrong@", "reconnect-delay": 0})
	n.await("termination", func(s api.Shovel) bool { return s.State == "terminated" })

	// The restriction survives the journal, the snapshot and an export.
	maker.setShovel(object{"src-queue": "payroll"})
	for _, stop := range []func(){n.kill, func() { n.process.Stop(t) }} {
		stop()
		n.launch()
		n.awaitReason("refused for user 'maker'")
	}
	export := json.RawMessage(n.call("GET", "/api/definitions", nil))
	n.call("DELETE", parameter, nil)
	n.call("POST", "/api/definitions", export)
	n.awaitReason("refused for user 'maker'")

	maker.setShovel(nil)
	n.awaitForwarded(0)
	must.Succeed(t, n.channel().Publish("", "a", false, false, amqp.Publishing{UserId: "guest"}))
	n.awaitReason("user_id")
	maker.setShovel(object{"dest-keep-routing": true})
	n.awaitReason("impersonator")
	maker.setShovel(object{"dest-publish-properties": object{"user_id": ""}})
	n.awaitForwarded(1)
	n.call("DELETE", "/api/users/maker", nil)
	n.awaitReason("owner 'maker' does not exist")
	n.call("DELETE", "/api/vhosts/%2F", nil)
	n.call("PUT", "/api/vhosts/%2F", object{})
	n.awaitDeleted()
}

func TestCommands(t *testing.T) {
	t.Parallel()
	n, value := startFireMQ(t), string(must.Get(json.Marshal(definition(object{"src-queue": "inbox"})["value"]))(t))
	for _, step := range [][2]string{
		{"ctl set-shovel s -", "shovel s set"}, {"ctl list shovels", "inbox"}, {"ctl restart-shovel s", "restarted"},
		{"ctl delete-shovel s", "deleted"}, {"ctl delete-shovel s", "shovel s not found"}, {"ctl set-shovel s {}", "src-uri"},
		{"rabbitmqctl set_parameter shovel s " + value, "Setting"}, {"rabbitmqctl shovel_status", "inbox"},
		{"rabbitmqctl list_parameters", "inbox"}, {"rabbitmqctl delete_shovel s", "Deleting"}, {"rabbitmqctl restart_shovel s", "not found"},
	} {
		result := brokertest.Run(t, value, []string{"FIREMQ_HTTP_URL=" + n.http}, strings.Fields(step[0])...)
		contains(t, result.Stdout+result.Stderr, step[1])
	}
}

func TestShovelFollowsTheLeader(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	const count = 5000
	src, leader := startFireMQ(t), 0
	src.declare("a", nil)
	src.fill("a", count, 16)
	nodes[0].setShovel(object{"src-uri": src.amqp, "src-prefetch-count": 50})
	nodes[0].await("progress", func(s api.Shovel) bool {
		leader = int(s.Node[len(s.Node)-1] - 'a')
		return s.Forwarded > 0
	})
	equal(t, "consumers", must.Get(src.channel().QueueDeclarePassive("a", false, false, false, false, nil))(t).Consumers, 1)
	nodes[leader].kill()
	survivor := nodes[(leader+1)%3]
	survivor.awaitForwarded(0)
	survivor.drain("b", count)
}

func TestMigrationKeepsRouting(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t), startFireMQ(t)
	ch := src.channel()
	must.Succeed(t, ch.ExchangeDeclare("deleted", "fanout", true, false, false, false, nil))
	exchanges, queues := []string{"amq.fanout", "deleted"}, []string{"a", "b"}
	for _, x := range exchanges {
		for _, q := range queues {
			src.declare(q, nil)
			must.Succeed(t, ch.QueueBind(q, "", x, false, nil))
		}
		must.Succeed(t, ch.Publish(x, "eu.1", false, false, amqp.Publishing{UserId: "guest", Headers: amqp.Table{"CC": []any{"b"}}}))
	}
	must.Succeed(t, ch.ExchangeDelete("deleted", false, false))
	result := brokertest.Run(t, "", nil, "migrate", "--yes", "--from", src.http, "--url", dest.http)
	contains(t, result.Stdout+result.Stderr, "4 messages moved")
	for _, q := range queues {
		equal(t, q, dest.depth(q), 2)
		for _, x := range exchanges {
			d, _, _ := dest.channel().Get(q, true)
			equal(t, q, fmt.Sprintln(d.Exchange, d.RoutingKey, d.UserId, d.Headers), x+" eu.1 guest map[CC:[b]]\n")
		}
	}
}

func TestMigrateCommand(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t), startFireMQ(t)
	admin := src.addUser("admin", "administrator", ".*")
	src.declare("a", object{"x-max-priority": 3})
	src.fill("a", 500, 16)
	src.setShovel(object{"src-queue": "other"})
	src.call("PUT", "/api/queues/%2F/temporary", object{"auto_delete": true})
	src.call("PUT", "/api/users/guest", object{"password": "changed", "tags": ""})
	migrate := func(answer string, code int, args ...string) string {
		t.Helper()
		result := brokertest.Run(t, answer, []string{"FIREMQ_FROM=" + admin.http}, append([]string{"migrate", "--url", dest.http}, args...)...)
		equal(t, result.Stderr, result.Code, code)
		return result.Stdout + result.Stderr
	}
	contains(t, migrate("y\n", 0, "--dry-run"), "Messages to move: 500", "auto-delete", "shovels are not copied", "has consumers")
	contains(t, migrate("", 1), "nothing was changed")
	contains(t, migrate("y\n", 1, "--messages-only", "--queues", "^a$"), "queue a not found")
	equal(t, "before the migration", [2]int{admin.depth("a"), dest.depth("a")}, [2]int{500, -1})
	contains(t, migrate("y\n", 1, "--queues", "other", "--timeout", "300ms"), "consumers on the source FireMQ")
	admin.call("DELETE", parameter, nil)
	contains(t, migrate("yes\n", 0), "500 messages moved")
	contains(t, dest.call("GET", "/api/queues/%2F/a", nil), "x-max-priority")
	equal(t, "duplicates and leftovers", dest.drain("a", 500)+admin.depth("a"), 0)
	equal(t, "shovels", dest.call("GET", "/api/shovels", nil), "[]")
}
