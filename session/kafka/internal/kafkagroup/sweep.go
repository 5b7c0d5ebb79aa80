package kafkagroup

import (
	"maps"
	"math"
	"slices"
	"time"
)

// markChanged makes the next sweep look at the group.
func (g *group) markChanged() {
	if !g.changed {
		g.changed = true
		g.c.changed[g] = struct{}{}
	}
}

// sweep removes the offsets of deleted streams, and the groups that have nothing left to keep. It
// takes the lock for one group at a time, and returns how many groups it has looked at.
func (c *Coordinator) sweep(now int64, mono time.Time) int {
	groups := c.dueGroups(now)
	for _, g := range groups {
		c.mu.Lock()
		if !c.closed && c.groups[g.id] == g {
			g.sweep(now, mono)
		}
		c.mu.Unlock()
	}
	return len(groups)
}

// dueGroups returns all groups only after the deletion of a stream, or when one may have expired.
func (c *Coordinator) dueGroups(now int64) []*group {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.sweepParked()
	}
	deletions := c.state.StreamDeletions()
	if deletions == c.deletions && now <= c.nextExpiry {
		return slices.Collect(maps.Keys(c.changed))
	}
	c.deletions, c.nextExpiry = deletions, math.MaxInt64
	return slices.Collect(maps.Values(c.groups))
}

// sweep lets offsets expire only if both clocks agree, so that a step forward does not delete them.
func (g *group) sweep(now int64, mono time.Time) {
	c := g.c
	for p := range g.offsets {
		g.retireOffset(p)
	}
	g.changed = false
	delete(c.changed, g)
	limit := c.hub.limits.OffsetExpiry
	switch expiry := g.lastUsed + limit.Milliseconds(); {
	case !g.idle():
	case g.inTransaction():
		g.markChanged() // an abort does not mark it
	case len(g.offsets) == 0:
		c.remove(g)
	case c.hub.broker.ExpiryDisabled():
	case now > expiry && mono.Sub(g.usedAt) > limit:
		c.hub.log.Info("offsets of an unused consumer group expired", "group", g.id, "vhost", c.vhost)
		c.remove(g)
	default:
		c.nextExpiry = min(c.nextExpiry, expiry)
	}
}
