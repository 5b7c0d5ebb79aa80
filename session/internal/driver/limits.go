package driver

import (
	"math"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
)

// This file applies the limits of the connection's vhost and user. Unlike the publish gate, they
// never stop a message that has begun.

const (
	gateReasons  = uint32(broker.PausePublish) | session.PauseThrottle
	limitReasons = uint32(broker.PauseQuota | broker.PauseRate)
	// announced are the reasons of which a client is told.
	announced = broker.PauseAlarm | broker.PauseQuota
	// maxReason fits a short string of AMQP 0-9-1, and the smallest frame of AMQP 1.0.
	maxReason = 255
	// carefulStart is how many bytes a connection under a limit receives in small reads. If its first
	// publish waits, the rest of a large read would wait in memory, for each client of a burst.
	carefulStart = 8 << 10
)

func (d *Driver) refreshLimits() {
	d.limited = d.conn != nil && d.conn.Limits().Refresh() && !d.appliesLimits
	if d.limited {
		d.KeepInput()
	}
	d.syncReadSize()
}

func (d *Driver) syncReadSize() {
	if slowed := d.limited && (d.received < carefulStart || d.conn.Limits().Slowed()); slowed != d.slowed {
		d.slowed = slowed
		d.reading.Slowed(slowed)
	}
}

// exceedsLimit reports whether a frame must wait for a limit. The caller then begins a deferral.
func (d *Driver) exceedsLimit(c Class) bool {
	d.onLimit = d.limited && c == Publish && (d.LoginWaits() || !d.conn.Limits().Admit())
	if d.onLimit {
		d.syncReadSize()
	}
	return d.onLimit
}

// admittedSize is 0 for an incomplete frame that may yet wait for a limit, and otherwise its size.
// Announcing such a frame would keep the large messages of other vhosts waiting.
func (d *Driver) admittedSize(size int) int {
	if d.limited && d.active && (len(d.frames) > 0 || !d.conn.Limits().Admitted() || d.conn.AwaitsDisk()) {
		return 0
	}
	return size
}

// BlockedBy returns the reason if the connection waits at a limit on bytes, and otherwise "". Any
// goroutine may call it.
func (d *Driver) BlockedBy() string {
	if c := d.shared.Load(); c != nil {
		reason := c.BlockedBy()
		return strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
	}
	return ""
}

// reassure sends heartbeats for a protocol that otherwise only responds to pings, because those wait
// unread behind the publishes. The client would take the wait for a dead connection.
func (d *Driver) reassure(now, timeout int64) {
	const shortestPingTimeout = 5 * time.Second
	c := d.shared.Load()
	if c == nil || !c.Limits().Waits() || d.sendAfter.Load() != math.MaxInt64 {
		return
	}
	if now-d.reassured >= min(timeout/6, int64(shortestPingTimeout)/2) && d.Writable() {
		d.reassured = now
		d.heartbeat()
	}
}
