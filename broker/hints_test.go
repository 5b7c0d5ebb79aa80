package broker

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/urgency"
)

type hintRecorder struct {
	Peer
	urgency urgency.Level
}

func (*hintRecorder) SetGroup(uint64) {}

func (r *hintRecorder) ReportUrgency(level urgency.Level) time.Duration {
	r.urgency = level
	return 0
}

func TestUrgencyOfATurn(t *testing.T) {
	ack := func(c *client) { c.ok(c.ch.Ack(1, false)) }
	publish := func(c *client) { c.publish("", "q", "m") }
	requeue := func(c *client) { c.ok(c.ch.Nack(1, false, true)) }
	reply := func(c *client) {
		c.publish("", "unconsumed", "m")
		ack(c)
	}
	get := func(c *client) {
		ack(c)
		c.get("unconsumed")
	}
	declare := func(c *client) {
		ack(c)
		c.declare(QueueDeclare{Name: "q", Passive: true})
	}
	for name, test := range map[string]struct {
		prefetch uint16
		global   bool
		messages int
		turn     func(*client)
		want     urgency.Level
	}{
		"ack without a limit":         {0, false, 10, ack, urgency.SpareAcks},
		"ack with room":               {100, false, 25, ack, urgency.SpareAcks},
		"ack with little room":        {100, false, 26, ack, urgency.Urgent},
		"ack with a small prefetch":   {10, false, 1, ack, urgency.Urgent},
		"ack with a channel's limit":  {10, true, 1, ack, urgency.Urgent},
		"ack of a backlog":            {10, false, 20, ack, urgency.Backlogged},
		"ack with a get":              {0, false, 1, get, urgency.Urgent},
		"ack with a declaration":      {0, false, 1, declare, urgency.Urgent},
		"requeue":                     {0, false, 1, requeue, urgency.Urgent},
		"ack with a publish":          {0, false, 20, reply, urgency.Urgent},
		"publish to a ready consumer": {0, false, 20, publish, urgency.Urgent},
		"publish behind a few":        {10, false, 12, publish, urgency.Urgent},
		"publish behind a backlog":    {10, false, 20, publish, urgency.Backlogged},
	} {
		t.Run(name, func(t *testing.T) {
			c := connect(t, memoryBroker(t, Options{}))
			recorder := &hintRecorder{Peer: c.peer}
			c.Conn.peer = recorder
			c.declare(QueueDeclare{Name: "q"})
			c.declare(QueueDeclare{Name: "unconsumed"})
			c.ok(c.ch.Qos(test.prefetch, test.global))
			c.consume(ConsumeArgs{Queue: "q"})
			for range test.messages {
				publish(c)
				c.publish("", "unconsumed", "m")
			}
			c.end()
			test.turn(c)
			c.end()
			if recorder.urgency != test.want {
				t.Errorf("urgency %d, want %d", recorder.urgency, test.want)
			}
		})
	}
}
