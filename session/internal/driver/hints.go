package driver

import (
	"time"

	"github.com/firemq/firemq/internal/urgency"
)

// SetGroup passes the broker's placement hint to a transport that takes one. See loop.Conn.SetGroup.
func (d *Driver) SetGroup(key uint64) {
	if c, ok := d.Outbox.(interface{ SetGroup(key uint64) }); ok {
		c.SetGroup(key)
	}
}

// ReportUrgency does the same for loop.Conn.ReportUrgency.
func (d *Driver) ReportUrgency(level urgency.Level) (delay time.Duration) {
	type reader interface {
		ReportUrgency(urgency.Level) time.Duration
	}
	if c, ok := d.Outbox.(reader); ok {
		return c.ReportUrgency(level)
	}
	return 0
}
