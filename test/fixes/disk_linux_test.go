package fixes_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// An alarm clears at 5 percent above its limit, so only on a small disk can a test's messages end it.
func TestAdvisedRemovalEndsTheDiskAlarmAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	for _, c := range []struct {
		title, advice string
		fill          func(*rig, int)
		messages      int
	}{
		{"queue", "ctl purge", fillQueue, 800}, // little more than the least for which it is advised
		{"exchange", "DELETE", fillExchange, 1000},
		{"stream", "max-length-bytes", fillStream, 1500},
		{"open segment", "delete-policy", fillStream, 200},
	} {
		t.Run(c.title, func(t *testing.T) {
			disk := brokertest.NewDisk(t, 500)
			r := &rig{T: t, coverage: newCoverage(t), broker: brokertest.Start(t, brokertest.Options{Data: disk.Dir + "/data"})}
			r.addVHost(vhost, "guest")
			r.addNeighbour()
			c.fill(r, c.messages)
			disk.Fill(t, 45e6)
			r.commands("disk-alarm")
			r.advised("disk-usage", c.advice)
			t.Log(r.shell("firemq ctl diagnose"))
			if c.advice == "DELETE" {
				r.purgeExchange("disk-usage")
			} else {
				r.paste(r.commands("disk-usage")[0])
			}
			r.awaitEnd("disk-alarm")
			r.publish("", "clicks", amqp.Publishing{})
			r.awaitReport(r.broker.API, "invoices[^}]*2 messages are waiting")
		})
	}
}
