package broker

import (
	"cmp"
)

// RabbitMQVersion is the RabbitMQ release whose behaviour the broker follows. Tools and frameworks
// select features by it.
const RabbitMQVersion = "4.2.0"

// Product is the product name that clients see.
func (b *Broker) Product() string { return cmp.Or(b.opt.Product, "FireMQ") }

// ProductVersion is the version that goes with Product, given FireMQ's own version.
func (b *Broker) ProductVersion(own string) string {
	if b.Product() == "RabbitMQ" {
		return RabbitMQVersion
	}
	return own
}

// Extensions reports whether the extensions are on; see Options.NoExtensions.
func (b *Broker) Extensions() bool { return !b.opt.NoExtensions }

// IsBuiltInExchange reports whether every vhost has this named exchange.
func IsBuiltInExchange(name string) bool { return isPredeclared(name) }

// updateRunningConsumers applies the channel's per-consumer prefetch to the existing consumers of a
// py-amqp client. Celery raises the prefetch for each task that it holds for later. Unless the
// product is RabbitMQ, it expects that to take effect immediately, as AMQP 0-9-1 specifies.
func (ch *Channel) updateRunningConsumers() {
	if product, _ := ch.conn.info.Properties.Get("product"); product.Str != "py-amqp" {
		return
	}
	for _, c := range ch.consumers() {
		if c.q == nil || c.NoAck || c.Credited || c.IsStream() {
			continue
		}
		t := ch.conn.begin()
		c.q.mu.Lock()
		if _, ok := c.q.members[c]; ok {
			ch.peer.Lock() // HoldingSince reads the prefetch under this lock
			c.q.sm.SetPrefetch(&c.Consumer, ch.prefetch)
			ch.peer.Unlock()
			c.q.dispatch(t)
		}
		c.q.mu.Unlock()
	}
}
