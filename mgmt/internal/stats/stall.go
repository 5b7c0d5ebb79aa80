package stats

import (
	"time"

	"github.com/firemq/firemq/broker"
)

// poisonRequeues is low, because a consumer that crashes can take a minute for each attempt.
const poisonRequeues = 5

// HasPoison reports whether one message has been requeued repeatedly for half of patience.
func HasPoison(p broker.Progress, patience time.Duration) bool {
	return p.Requeues >= poisonRequeues && p.RequeuedFor >= patience/2
}

// AwaitsConsumers reports whether a queue has messages that a consumer is expected to finish. It
// does not know about MQTT sessions.
func AwaitsConsumers(c *broker.QueueCounts, head broker.Head) bool {
	switch {
	case c.Stream != nil:
		return false
	case c.Consumers > 0:
		return c.Ready+c.Unacked > 0
	case c.Ready == 0, head.Origin == broker.OriginFailed:
		return false
	case head.Origin == broker.OriginExpired, head.Forwarded:
		// Applications also use expiry as a delay. Only its consumers tell a work queue apart.
		return c.Stats.Deliver+c.Stats.DeliverNoAck > 0
	}
	return true
}
