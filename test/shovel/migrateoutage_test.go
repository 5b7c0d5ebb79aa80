//go:build linux

package shovel_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func TestMigrateAcrossOutages(t *testing.T) {
	t.Parallel()
	relocateAll(t, startFireMQ(t), map[string]func(relocation){
		"transient": func(r relocation) {
			out := restartAfterExpiry(r, amqp.Transient, 1)
			contains(r, out, "changed its leader after transient messages arrived")
			r.wantDepths("work", 0, 0)
		},
		"persistent": func(r relocation) {
			wantBalance(r, restartAfterExpiry(r, amqp.Persistent, 0), "20 20 0 0 0 0 queue 'delay'")
			r.wantDepths("work", 0, 20)
		},
		"down": outageTakesOneTimeout,
	})
}

// restartAfterExpiry restarts the destination when one queue's messages have become dead letters there,
// and another queue is still waiting for room.
func restartAfterExpiry(r relocation, deliveryMode uint8, code int) string {
	r.src.declare("q", object{})
	r.src.fill("q", 1, 16)
	r.src.declare("work", object{})
	r.src.declare("delay", object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
	ch := r.src.channel()
	must.Succeed(r, ch.Confirm(false))
	for range 20 {
		confirmation := must.Get(ch.PublishWithDeferredConfirm("", "delay", false, false, amqp.Publishing{DeliveryMode: deliveryMode}))(r)
		equal(r, "confirmed", confirmation.Wait(), true)
	}
	r.dest.govern("operator-policies", "delay", object{"message-ttl": 1000})
	return r.migrateAround(0, code, func() {
		must.Eventually(r, "the dead letters and the end of their pass", func() bool {
			return r.dest.depth("work") == 20 && strings.Contains(r.dest.call("GET", r.dest.path("moves", "delay"), nil), `"pass":null`)
		})
		r.dest.kill()
		r.dest.launch()
	}, "--allow-expiry")
}

func outageTakesOneTimeout(r relocation) {
	for i := range 12 {
		name := fmt.Sprint("q", i)
		r.src.declare(name, object{})
		r.src.fill(name, 1, 16)
		r.dest.rejectBeyond(name, 0)
	}
	out := make(chan string, 1)
	go func() {
		defer close(out)
		out <- r.migrate(1, "--timeout", "5s")
	}()
	r.dest.awaitReason("rejects messages")
	r.dest.kill()
	text := <-out
	contains(r, text, "a broker does not respond")
	equal(r, "timeouts", strings.Count(text, "no progress for"), 1)
}
