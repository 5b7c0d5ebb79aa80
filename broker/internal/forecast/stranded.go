package forecast

import "github.com/firemq/firemq/broker/internal/inventory"

// This file finds waiting messages that lose a route. Unlike an Outlook, it reads no entries, so an
// action without a preview can afford it.

// StrandedHolders returns the effects on exchanges whose held messages lose a destination.
func (r *Routes) StrandedHolders() (effects []inventory.Effect) {
	for _, holder := range r.topology.Holders() {
		held := holder.Contents()
		n := held.Messages.Total()
		if n == 0 || held.Name == r.change.Exchange {
			continue
		}
		found := r.follow(routeThrough(held.Name))
		if !found.cut {
			continue
		}
		e := inventory.Effect{Object: held.Object}
		if len(found.remaining) > 0 {
			e.AtRisk = n
			e.Note("It holds %s, and drops each one that matches no remaining binding when it is due.", inventory.Messages(n))
		} else {
			e.Lost = held.Messages
			e.Note("They are dropped when they are due, unless another queue is bound to it.")
		}
		effects = append(effects, e)
	}
	return effects
}

// StrandedQueues returns the queues whose waiting messages will expire into the trash, because the
// change cuts their dead-letter route. An undo needs them.
func (r *Routes) StrandedQueues() (effects []inventory.Effect) {
	for _, q := range r.topology.Queues() {
		route := routeOf(q.Settings())
		if !route.exists || r.deletes(q.Object().Name) || !r.reachOf(route).cut {
			continue
		}
		sm := q.LockState()
		if sm.NextExpiry() != 0 && !q.Deleted() {
			effects = append(effects, inventory.Effect{Object: q.Object(), AtRisk: sm.Len()})
		}
		q.UnlockState()
	}
	return effects
}
