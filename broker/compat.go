package broker

import (
	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/flow"
)

// Sessions reach internal/headers through these functions.

// Selection holds the routing keys of a message's CC and BCC headers.
type Selection = headers.Selection

// Select reads CC and BCC. fault is the text for Publish.Fault if either is not an array.
func Select(h table.Table) (s Selection, fault string) { return headers.Select(h) }

// WithoutBCC returns the headers that consumers see.
func WithoutBCC(h table.Table) table.Table { return headers.Without(h, headers.BCC) }

// WithDeliveryCount returns the headers of a delivery that has a Delivery.Count.
func WithDeliveryCount(h table.Table, count int64) table.Table {
	return headers.With(h, "x-delivery-count", table.IntValue(count))
}

// ParseExpiration parses the expiration property in ms. why is empty if the value is valid.
func ParseExpiration(b []byte) (ms int64, why string) { return headers.ParseExpiration(b) }

// Delay sets a.Delay from the headers x-delay and x-delay-until. It returns the headers that
// consumers see, and whether they differ from h.
func (b *Broker) Delay(a *message.Attributes, h table.Table) (passed table.Table, differ bool) {
	return headers.Delay(a, h, b.opt.Now())
}

// PropertyCodec is Codec.
func (b *Broker) PropertyCodec(m *message.Message) message.Codec { return b.Codec(m) }

// The remaining declarations set or query single parts of the flow budget. Apply sets all of them.

// Unlimited is an amount of bytes that is never used up.
const Unlimited = flow.Unlimited

// SetAlarm raises or clears the memory and disk alarms. No lock may be held.
func (b *Broker) SetAlarm(memory, disk bool) {
	var r flow.Reason
	if memory {
		r = flow.Memory
	}
	if disk {
		r |= flow.Disk
	}
	b.setAlarm(r)
}

// Allow sets how many bytes may be published before publishers wait and OnGrowth is called.
func (b *Broker) Allow(n int64) {
	b.budget.SetCredit(n)
	b.openGate()
}

// AllowLate lets n bytes be published during an alarm. Connections with unacked deliveries may
// publish owing bytes more in total, and each bytes between two acks. If each is 0, owing is granted
// once per alarm.
func (b *Broker) AllowLate(n, owing, each int64) {
	b.setAlarmGrant(flow.NewAlarmGrant(n, owing, each, b.budget.Alarm() == flow.Memory && b.store.Durable()))
}

// AllowKept lets new objects use n bytes, and caps all queues, exchanges and bindings at declared.
func (b *Broker) AllowKept(n, declared int64) { b.budget.SetObjects(n, declared, b.declaredMemory()) }

// LimitUnfinished caps incomplete messages, frames and transactions at n bytes. 0 removes the cap.
func (b *Broker) LimitUnfinished(n int64) { b.budget.SetInputCap(n) }

// Newcomer reports whether the connection was opened during an alarm.
func (c *Conn) Newcomer() bool { return c.account.OpenedInAlarm() }

// Heed is Publishing.
func (c *Conn) Heed() { c.Publishing() }

// MayFinish reports whether n more bytes of a started message may be read although publishes wait.
func (c *Conn) MayFinish(n int) bool { return c.account.MayFinish(n) }
