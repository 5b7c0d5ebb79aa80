//go:build linux

package cluster

import (
	"errors"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func TestRetriesAndDelayedMessagesSurviveLeaderChanges(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	c := newCluster(t).start()
	leader := c.healthy()[0]
	ch := leader.connect()
	for _, kind := range []string{"classic", "quorum"} {
		_, err := ch.QueueDeclare(kind, true, false, false, false, amqp.Table{
			"x-queue-type": kind, "x-delayed-retry-type": "all", "x-delayed-retry-min": hour,
		})
		must.Succeed(t, errors.Join(err, publish(ch.Channel, kind, []byte("retry"))))
		d, _, err := ch.Get(kind, false)
		must.Succeed(t, errors.Join(err, d.Reject(true)))
	}
	for _, routing := range []string{"on-publish", "when-due"} {
		args := amqp.Table{"x-delayed-type": "fanout", "x-delayed-routing": routing}
		must.Succeed(t, ch.ExchangeDeclare(routing, "x-delayed-message", true, false, false, false, args))
		must.Succeed(t, ch.QueueBind("classic", "", routing, false, nil))
		confirm, err := ch.PublishWithDeferredConfirm(routing, "", false, false, amqp.Publishing{Headers: amqp.Table{"x-delay": hour}})
		if err != nil || !confirm.Wait() {
			t.Fatalf("publish to %s: not confirmed, %v", routing, err)
		}
	}
	for _, end := range []func(*node){(*node).kill, (*node).stop} {
		end(leader)
		leader.start()
		leader = c.healthy()[0]
		for path, want := range map[string]string{
			"/api/queues/%2F/quorum":      `"messages_retrying":1`,
			"/api/queues/%2F/classic":     `"messages_delayed":2`,
			"/api/exchanges/%2F/when-due": `"messages_delayed":1`,
		} {
			if got := apiAt(leader.address(leader.http)).Call(t, "GET", path, nil); !strings.Contains(got, want) {
				t.Errorf("%s lacks %s: %s", path, want, got)
			}
		}
	}
	ch = leader.connect()
	for _, queue := range []string{"classic", "quorum"} {
		apiAt(leader.address(leader.http)).Call(t, "POST", "/api/queues/%2F/"+queue+"/retries/release", nil)
		if d, _, err := ch.Get(queue, true); string(d.Body) != "retry" || d.Headers["x-delivery-count"] != int64(1) {
			t.Errorf("%s: got %q with %v, %v", queue, d.Body, d.Headers, err)
		}
	}
}
