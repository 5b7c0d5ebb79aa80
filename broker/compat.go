package broker

import (
	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/flow"
)

// Sessions reach internal/headers through these functions.

// WithDeliveryCount returns the headers of a delivery that has a Delivery.Count.
func WithDeliveryCount(h table.Table, count int64) table.Table {
	return headers.With(h, "x-delivery-count", table.IntValue(count))
}

// Delay sets a.Delay from the headers x-delay and x-delay-until. It returns the headers that
// consumers see, and whether they differ from h.
func (b *Broker) Delay(a *message.Attributes, h table.Table) (passed table.Table, differ bool) {
	return headers.Delay(a, h, b.opt.Now())
}

// Unlimited is an amount of bytes that is never used up.
const Unlimited = flow.Unlimited
