package broker

import (
	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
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
