package broker

import (
	"cmp"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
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

// delays reports whether an exchange honours the delay headers.
func (c *Conn) delays(exchange []byte) bool {
	if c.b.Extensions() {
		return true
	}
	c.b.topo.RLock()
	defer c.b.topo.RUnlock()
	x := c.vhost.exchanges[string(exchange)]
	return x != nil && x.Type == typeDelayed
}

// Delay is Broker.Delay if the exchange honours the delay headers. Otherwise it returns h.
func (c *Conn) Delay(exchange []byte, a *message.Attributes, h table.Table) (table.Table, bool) {
	if !c.delays(exchange) {
		return h, false
	}
	return c.b.Delay(a, h)
}

// NewPublish is Broker.NewPublish with a delay only if the exchange honours the delay headers.
func (c *Conn) NewPublish(p *table.Properties, exchange, key string, body []byte) *Publish {
	return c.b.newPublish(p, exchange, key, body, c.delays([]byte(exchange)))
}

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
