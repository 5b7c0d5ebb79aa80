package broker

import (
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/internal/quota"
)

// audit checks all promises that hold at any time when the broker is idle.
func (c *crowd) audit() {
	c.reconcileAll(nil)
	for _, t := range c.tenants {
		t.checkStored()
	}
	for _, a := range c.tenants[0].lanes[0].actors {
		c.require(a.actorSession == nil || len(a.unconfirmed) == 0 || c.scarce, "isolation: the quiet vhost waits for confirms")
	}
	c.scarce = c.isScarce()
}

// reconcileAll requires a rule for each message that has left the queues unprocessed, and a count for
// each one that the trash lacks too. The operator has just acted on a tenant, or it is nil. It returns
// the number of messages that have left that tenant's queues.
func (c *crowd) reconcileAll(actedOn *tenant) (removed int) {
	var found, places []string
	queued := map[string]bool{}
	for _, t := range c.tenants {
		t.messages = t.survey()
		delete(t.messages, "")
		for _, body := range slices.Sorted(maps.Keys(t.messages)) {
			m := t.messages[body]
			queued[body] = true
			found = append(found, body)
			places = append(places, fmt.Sprint(body, m.queue, m.stage))
			c.sent[body].lane = t.laneOf[m.queue]
		}
		found = append(found, t.surveyTrash()...)
	}
	c.log("audit: %d queued, %d in the trash: %s", len(queued), len(found)-len(queued), digestOf(append(places, found...)))
	for _, body := range slices.Sorted(maps.Keys(c.claims)) {
		m := c.sent[body]
		if c.claims[body] != claimRequired || m == nil {
			continue
		}
		if !queued[body] && !m.removed {
			c.require(m.lane.lossy || m.lane.tenant == actedOn, "loss: %s has left its queue without a reason", body)
			removed++
		}
		m.removed = !queued[body]
	}

	missing, discarded := c.reconcile(found), c.discarded()-c.counted
	c.counted += discarded
	c.require(len(missing) <= discarded, "loss: %v are gone, but the broker has counted %d", missing, discarded)
	if c.hasTrash {
		c.reached["eviction"] += len(missing)
		quiet := slices.ContainsFunc(missing, func(body string) bool { return c.sent[body].lane.tenant == c.tenants[0] })
		c.require(!quiet || c.scarce, "isolation: %v include messages from the quiet vhost's share of the trash", missing)
	}
	return removed
}

func (t *tenant) stored() (bytes int64) {
	for _, name := range t.queues {
		bytes += t.find(name).Counts().StoredBytes
	}
	return bytes
}

func (t *tenant) renewReserve() { t.baseline = t.stored() }

// checkStored follows "Size the disk" in docs/sharing.md.
func (t *tenant) checkStored() {
	if t.maxBytes == 0 {
		return
	}
	t.expectEnforcedSums()
	bound := max(t.maxBytes, t.baseline) + quota.Reserve(t.maxBytes)
	for _, a := range t.crowd.actors() {
		if a.lane.tenant == t && a.queue == "" && a.lane.padding > 0 {
			bound += 2*maxPadding + 256<<10
		}
	}
	if t.crowd.has("transactions") {
		bound += t.maxBytes
	}
	t.require(t.stored() <= bound, "bounds: %s stores %d bytes, and the manual allows %d", t.name, t.stored(), bound)
	if t.Limits().FullVHost() != nil {
		t.crowd.reached["limit"]++
	}
}

// checkDelivery checks the order at a lane's end, which includes that of its dead letters.
func (a *actor) checkDelivery(body string) {
	l, m := a.lane, a.lane.crowd.sent[body]
	if body == "" {
		return
	}
	claim := l.claims[body]
	l.require(claim == claimPossible || claim == claimRequired, "%s was refused, rolled back or removed, but is delivered", body)
	synced := l.crowd.syncedUpTo < 0 || m.serial <= l.crowd.syncedUpTo
	l.require(synced || l.early, "%s is delivered before its fsync", body)
	if a.queue != l.last() {
		m.unordered = m.unordered || m.stage == a.queue // a redelivery has no order, so neither has its reject
		m.stage = a.queue
		return
	}
	if !m.unordered && !l.unordered && !a.disturbs { // the order among two consumers is unknown
		l.require(m.serial > l.delivered[m.class], "order: %s is delivered after m%d", body, l.delivered[m.class])
		l.delivered[m.class] = m.serial
	}
	m.unordered = true
	for _, other := range l.actors {
		if l.grouped && other.actorSession != nil && other.queue == a.queue {
			busy := slices.ContainsFunc(other.held, func(d delivered) bool { return l.crowd.sent[d.body].class == m.class })
			l.require(!busy, "order: %s is delivered while its group is in progress", body)
		}
	}
}

// checkProgress ends the faults and the publishers. All queues must then drain without an operator,
// except a retry queue, which stores more than it frees, and the dead letters that wait for it.
func (c *crowd) checkProgress() {
	c.log("the faults end")
	c.capacity.Store(ampleDisk)
	c.memoryAlarm = false
	c.draining = true
	c.raiseAlarms()
	for round := 0; ; round++ {
		var waiting []string
		for _, t := range c.tenants {
			for _, name := range t.queues {
				l := t.laneOf[name]
				messages := t.find(name).Contents().Messages
				if l.retryQueue != "" {
					messages[inventory.DeadLetters] = 0
				}
				if !l.stream && name != l.retryQueue && messages.Total() > 0 {
					waiting = append(waiting, name+" in "+t.name)
				}
			}
		}
		if waiting == nil {
			break
		}
		c.require(round < 3000, "progress: %q do not drain", waiting)
		c.takeTurns()
		c.pass(50)
	}
	c.pass(2000) // the trash samples its size once a second
	c.audit()
	for _, l := range c.lanes() {
		if l.stream {
			_, bodies := l.browseAll(l.last(), StageReady, 1000)
			ordered := slices.IsSortedFunc(bodies, func(a, b string) int { return c.sent[a].serial - c.sent[b].serial })
			c.require(ordered, "order: the stream %s has %v", l.last(), bodies)
		}
	}
	size := c.b.trash.Stats().Bytes
	c.require(size <= c.trashBytes, "bounds: the trash has %d of %d bytes", size, c.trashBytes)
}
