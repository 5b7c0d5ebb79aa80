package broker

import (
	"context"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/quota"
)

// This file connects a connection to package quota. The session's driver applies the rates and the
// vhost's limit on bytes before a message begins. A limit on a prefix needs the message's route, and so
// does a full vhost's rule for short queues. Such a message waits like one that does not fit on the
// disk; see diskwait.go.

// Limits returns the connection's share of its vhost's and its user's limits. Its type is internal to
// FireMQ.
func (c *Conn) Limits() *quota.Client { return &c.limits }

// limitedConn is a connection as a quota.Connection.
type limitedConn Conn

func (c *limitedConn) SetBlocked(on bool)   { c.setPause(PauseQuota, on) }
func (c *limitedConn) SetThrottled(on bool) { c.setPause(PauseRate, on) }

func (c *limitedConn) setPause(r Reason, on bool) {
	if on {
		c.peer.Pause(r)
	} else {
		c.peer.Resume(r)
	}
}

func (c *limitedConn) Consumes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.consumers) > 0
}

func (c *limitedConn) Deliveries() (received, unacked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peer.Lock()
	defer c.peer.Unlock()
	for _, ch := range c.channels {
		if ch.unacked.Len() > 0 || ch.txOps.Load() > 0 {
			return true, true
		}
		// Kafka and the stream protocol only read streams, which frees no space.
		received = received || ch.stats.Delivered() > ch.streamDeliveries()
	}
	return received, false
}

// streamDeliveries requires the outbox lock.
func (ch *Channel) streamDeliveries() uint64 {
	byType := ch.copyTypes()
	return byType.Stream.Delivered()
}

// mayStoreIn applies the limits on bytes to a routed message, and blocks the connection if it fails. See
// quota.Client.AdmitTo for canWait. Any goroutine may call it, with no lock held.
func (c *Conn) mayStoreIn(queues []*Queue, size int64, canWait bool) bool {
	c.noteRoute(queues, size)
	return !slices.ContainsFunc(queues, func(q *Queue) bool {
		return q.Meter().Full() != nil && !q.isDeleted() && !c.limits.AdmitTo(q.Meter(), canWait)
	})
}

func (c *Conn) noteRoute(queues []*Queue, size int64) {
	var target *quota.Meter
	for _, q := range queues {
		if meter := q.Meter(); meter != nil && meter.Backlog() >= target.Backlog() {
			target = meter
		}
	}
	c.limits.RoutedTo(target, size, len(queues))
}

// mayStore is mayStoreIn for messages that wait already.
func (c *Conn) mayStore(messages []footprint) bool {
	return !slices.ContainsFunc(messages, func(m footprint) bool { return !c.mayStoreIn(m.queues, m.size, true) })
}

// mayAdd is mayStoreIn for a message that awaitDisk would take over. Such large messages leave half of
// their memory to those at a prefix, which have no other way than to wait.
func (c *Conn) mayAdd(p *publish) bool {
	size := store.RecordSize(p.msg, 0)
	canWait := size <= flow.LargeMessage || c.b.disk.limitedBytes.Load()+size <= c.b.pager.softLimit.Load()/2
	return c.mayStoreIn(p.queues, size, canWait)
}

// holdAtLimit accounts for a large message that waits at a limit, and returns its size. Such
// messages cannot be paged, so too many of them would raise the memory alarm. Error: ResourceError.
func (c *Conn) holdAtLimit(p *publish) (int64, *Error) {
	size, reason := int64(len(p.msg.Bytes())), c.BlockedBy()
	if size <= flow.LargeMessage || reason == "" {
		return 0, nil
	}
	all, own := c.addLimitedBytes(size)
	if !flow.FitsShared(all-size, own-size, c.b.pager.softLimit.Load()) {
		c.addLimitedBytes(-size)
		return 0, refuse(ResourceError, "no memory is left for another large message to wait: %s", reason)
	}
	return size, nil
}

// addLimitedBytes returns the new sums of holdAtLimit for all vhosts, and for the connection's.
func (c *Conn) addLimitedBytes(n int64) (all, own int64) {
	return c.b.disk.limitedBytes.Add(n), c.vhost.account.limitedBytes.Add(n)
}

// BlockedBy returns the reason if the connection waits at a limit on bytes, and otherwise "".
func (c *Conn) BlockedBy() string {
	if s := c.limits.BlockedBy(); s != nil {
		return s.Reason()
	}
	return ""
}

// AwaitLimits admits one publish on a connection from ActFor. It waits for the publish rates until ctx
// ends. Error: ResourceError.
func (c *Conn) AwaitLimits(ctx context.Context) *Error {
	for c.limits.Refresh() {
		if s := c.limits.FullVHost(); s != nil {
			return refuse(ResourceError, "%s", s.Reason())
		}
		delay := c.limits.Delay()
		if delay == 0 {
			break
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return refuse(ResourceError, "vhost '%s' or user '%s' has reached its limit on the publish rate; publish more slowly, or raise the limit",
				c.vhost.name, c.User())
		}
	}
	return nil
}
