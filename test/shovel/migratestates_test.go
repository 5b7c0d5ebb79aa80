//go:build linux

package shovel_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

const anHour = 3_600_000 // ms

// take leaves deliveries unacknowledged, with the tags 1 to count.
func (n *node) take(queue string, count int) *amqp.Channel {
	ch := n.channel()
	for range count {
		_, found, err := ch.Get(queue, false)
		must.Succeed(n.t, err)
		equal(n.t, "a message in "+queue, found, true)
	}
	return ch
}

func (n *node) delay(exchange, key string, count int, ms int32) {
	ch := n.channel()
	for range count {
		must.Succeed(n.t, ch.Publish(exchange, key, false, false, amqp.Publishing{Headers: amqp.Table{"x-delay": ms}}))
	}
	must.Succeed(n.t, ch.Close())
}

// hideMessages leaves 2 retained dead letters, 5 unacknowledged messages and a stream of 7 on the
// source. It also requeues 4 of 10 messages, which then wait for a retry if the source has that feature.
func (n *node) hideMessages() {
	n.declare("dead", object{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "absent",
	})
	n.declare("retry", object{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": anHour})
	n.declare("taken", nil)
	n.declare("log", object{"x-queue-type": "stream"})
	for queue, count := range map[string]int{"dead": 3, "retry": 10, "taken": 5, "log": 7} {
		n.fill(queue, count, 16)
	}
	n.take("taken", 5)
	for queue, count := range map[string]int{"dead": 2, "retry": 4} {
		ch := n.take(queue, count)
		must.Succeed(n.t, ch.Nack(uint64(count), true, queue == "retry"))
		must.Succeed(n.t, ch.Close())
	}
}

var hiddenMessages = []string{"'dead' in vhost '/': 2 ", "'taken' in vhost '/': 5 unack", "'log' in vhost '/': 7 stored"}

func TestMigrateNamesWhatRemains(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t, "--product", "RabbitMQ"), startFireMQ(t)
	src.hideMessages()
	src.declare("delayed", nil)
	src.delay("", "delayed", 3, anHour)
	src.call("PUT", "/api/exchanges/%2F/later", object{
		"type": "x-delayed-message", "arguments": object{"x-delayed-type": "fanout", "x-delayed-routing": "when-due"},
	})
	src.delay("later", "", 3, anHour)
	src.call("PUT", "/api/queues/%2F/temporary", object{"auto_delete": true})
	src.fill("temporary", 1, 16)

	contains(t, dest.migrateFrom(src, 0, "--dry-run"), "cannot be moved now", " 4  queue 'retry'", " 2  queue 'dead'", " 3  exchange 'later'")
	contains(t, dest.migrateFrom(src, 0, "--leave-messages"), "\n7 messages moved", "left on the source: queue 'retry'")
	out := dest.migrateFrom(src, 1, "--timeout", "1ms")
	contains(t, out, hiddenMessages...)
	contains(t, out, "\n0 messages moved", "'retry' in vhost '/': 4 ", "'delayed' in vhost '/': 3 delayed",
		"left on the source: exchange 'later' in vhost '/': 3 held", "left on the source: queue 'temporary'")
	contains(t, dest.migrateFrom(src, 0, "--queues", "none"), "matches no queue", "not selected: exchange 'later'")

	src.addUser("admin", "administrator", ".*") // guest cannot log in through a proxy
	older := http.NewServeMux()                 // a release without the inventory
	older.Handle("/api/inventory/", http.NotFoundHandler())
	older.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: src.addr("http")}))
	proxy := httptest.NewServer(older)
	defer proxy.Close()
	out = dest.migrateFrom(&node{http: "http://admin:hunter2@" + proxy.Listener.Addr().String()}, 0, "--dry-run")
	contains(t, out, hiddenMessages...)
	contains(t, out, " 4  queue 'retry'", " 3  queue 'delayed'", " 3  exchange 'later'")
}

// migrateAround calls event while a length limit blocks the migration of a queue.
func (n *node) migrateAround(src *node, queue string, event func()) string {
	const limit = "/api/operator-policies/%2F/limit"
	n.call("PUT", limit, object{"pattern": "^" + queue + "$", "definition": object{"max-length": 0, "overflow": "reject-publish"}})
	out := make(chan string, 1)
	go func() {
		defer close(out)
		out <- n.migrateFrom(src, 0)
	}()
	n.awaitReason("rejects messages")
	event()
	n.call("DELETE", limit, nil)
	return <-out
}

// checkLateArrivals dead-letters messages into a queue that the command has already found empty.
func checkLateArrivals(t *testing.T, src, dest *node) {
	src.declare("a.work", nil)
	src.declare("b", nil)
	src.declare("z.wait", object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "a.work"})
	src.fill("b", 10, 16)
	src.fill("z.wait", 20, 16)
	waiting := src.take("z.wait", 17)
	out := dest.migrateAround(src, "b", func() { must.Succeed(t, waiting.Nack(17, true, false)) })
	contains(t, out, "\n30 messages moved")
	equal(t, "left and moved", [2]int{src.depth("a.work"), dest.depth("a.work")}, [2]int{0, 17})
}

func TestMigrateMovesLateArrivals(t *testing.T) {
	t.Parallel()
	checkLateArrivals(t, startFireMQ(t), startFireMQ(t))
}

func TestMigrateCountsOnlyMovedMessages(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t), startFireMQ(t)
	src.declare("a", nil)
	src.fill("a", 2000, 16) // more than a shovel prefetches
	out := dest.migrateAround(src, "a", func() { must.Succeed(t, src.take("a", 5).Ack(5, true)) })
	contains(t, out, "\n1995 messages moved")
	equal(t, "shovels", dest.call("GET", "/api/shovels", nil), "[]")
}

func checkDestinationLimits(t *testing.T, src, dest *node) {
	limits := object{"max-length": 9, "max-length-bytes": 159, "message-ttl": anHour, "expires": anHour}
	for key, value := range limits {
		src.declare(key, nil)
		src.fill(key, 10, 16)
		dest.call("PUT", "/api/policies/%2F/"+key, object{"pattern": "^" + key + "$", "definition": object{key: value}})
	}
	same := object{"max-length": 10, "max-length-bytes": 160, "message-ttl": anHour}
	src.call("PUT", "/api/policies/%2F/same", object{"pattern": "same", "definition": same})
	var args object
	if src.process == nil { // RabbitMQ does not show whether a policy's TTL covers a message
		args = object{"x-message-ttl": anHour}
	}
	src.declare("same", args)
	src.fill("same", 10, 16)
	contains(t, dest.migrateFrom(src, 1), "\n10 messages moved", "'same' in vhost '/': the moved messages expire after 3600000 ms")
	report := dest.migrateFrom(src, 0, "--dry-run")
	for key := range limits {
		contains(t, report, "its "+key+" of")
		equal(t, key, src.depth(key), 10)
	}
	contains(t, dest.migrateFrom(src, 1, "--allow-expiry"), "\n20 messages moved")
	contains(t, dest.migrateFrom(src, 0, "--allow-drops"), "\n20 messages moved")
}

func TestMigrateRefusesToDrop(t *testing.T) {
	t.Parallel()
	checkDestinationLimits(t, startFireMQ(t), startFireMQ(t))
}
