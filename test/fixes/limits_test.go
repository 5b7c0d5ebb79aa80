//go:build unix

package fixes_test

import (
	"fmt"
	"regexp"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	limitReached = "vhost-limit-reached"
	messageSize  = 100_000
)

// fill publishes persistent messages, and waits for each confirm. An exchange delays them by a day.
func (r *rig) fill(ch *amqp.Channel, exchange, key string, messages int) {
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, messageSize)}
	if exchange != "" {
		m.Headers = amqp.Table{"x-delay": 86_400_000}
	}
	must.Succeed(r, ch.Confirm(false))
	for range messages {
		must.Receive(r, must.Get(ch.PublishWithDeferredConfirm(exchange, key, false, false, m))(r).Done())
	}
}

func (r *rig) declareHolder(exchange string) {
	args := object{"x-delayed-type": "direct", "x-delayed-routing": "when-due"}
	r.put(object{"type": "x-delayed-message", "durable": true, "arguments": args}, "exchanges", vhost, exchange)
}

func (r *rig) limit(limit string, value int) {
	r.put(object{"value": value}, "vhost-limits", vhost, limit)
}

// advised waits until a finding's action has a match for a pattern, and returns the match.
func (r *rig) advised(code, pattern string) (match string) {
	r.Helper()
	must.Succeed(r, must.Poll(pollInterval, must.Timeout, func() error {
		f := r.finding(code)
		if f != nil {
			match = regexp.MustCompile(pattern).FindString(f.Action)
		}
		if match == "" {
			return fmt.Errorf("%s does not advise %q: %+v", code, pattern, f)
		}
		return nil
	}))
	return match
}

func (r *rig) purgeExchange(code string) {
	r.broker.API.Call(r, "DELETE", strings.TrimSuffix(r.advised(code, `/api/\S+`), "."), nil)
}

func (r *rig) awaitRoom() {
	r.awaitEnd(limitReached)
	r.awaitEnd("vhost-near-limit")
}

func fullQueue(r *rig) {
	r.startWithQueue(object{})
	r.limit("max-bytes", 5000)
	ch := r.channel(0)
	must.Succeed(r, ch.Publish("", name, false, false, amqp.Publishing{}))
	r.awaitReport(r.broker.API, `^warning .*1 connection is blocked`)
	r.paste(r.commands(limitReached)[0])
	r.awaitRoom()
	r.awaitReady(name, 1)
}

func fullExchange(r *rig) {
	r.start(brokertest.Options{})
	r.declareHolder(name)
	r.fill(r.channel(0), name, "", 2)
	r.limit("max-bytes:-a", messageSize)
	r.purgeExchange(limitReached)
	r.awaitRoom()
}

func longStream(r *rig) {
	r.start(brokertest.Options{})
	r.put(object{"pattern": ".", "priority": 7, "definition": object{"max-age": "7D"}}, "policies", vhost, "week")
	r.declare(name, object{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2 * messageSize})
	r.fill(r.channel(0), "", name, 30)
	r.limit("max-bytes", 25*messageSize)
	r.paste(r.commands(limitReached)[0])
	r.awaitRoom()
	var stream struct {
		Messages   int
		Definition object `json:"effective_policy_definition"`
	}
	r.broker.API.Get(r, api.Path("queues", vhost, name), &stream)
	if stream.Messages < 15 || stream.Definition["max-age"] != "7D" {
		r.Errorf("the stream lost more messages than needed, or its policy: %+v", stream)
	}
}

func openSegment(r *rig) {
	r.start(brokertest.Options{})
	r.declare(name, object{"x-queue-type": "stream"})
	r.fill(r.channel(0), "", name, 3)
	r.limit("max-bytes", 2*messageSize)
	r.advised(limitReached, "delete-policy")
	fixes := r.commands(limitReached)
	r.paste(fixes[0])
	r.awaitRoom()
	r.paste(fixes[1])
	r.publish("", name, amqp.Publishing{})
}

func smallQueues(r *rig) {
	r.start(brokertest.Options{})
	for _, queue := range []string{"first", "second", "third"} {
		r.declare(queue, object{})
		r.fill(r.channel(0), "", queue, 1)
	}
	r.limit("max-bytes", messageSize)
	fixes := r.commands(limitReached)
	r.contains(r.paste(fixes[0]), "third")
	r.paste(fixes[1], "1MB")
	r.awaitRoom()
}

func ownerLimits(r *rig) {
	r.startWithQueue(object{})
	r.declareHolder("later")
	ch := r.channel(0)
	must.Succeed(r, ch.QueueBind(name, "", "later", false, nil))
	for _, limit := range []string{"max-queues", "max-exchanges", "max-bindings", "max-connections"} {
		r.limit(limit, 1)
		r.resolve(limitReached, "100")
	}
	for _, limit := range []string{"max-connections", "max-channels"} {
		r.put(object{"value": 1}, "user-limits", "guest", limit)
		r.resolve("user-limit-reached", "100")
	}
	r.limit("max-publish-byte-rate", 1)
	r.fill(ch, "", name, 1)
	r.resolve("publish-rate-limited", "1GB")
}
