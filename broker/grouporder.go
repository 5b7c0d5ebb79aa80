package broker

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/queuekey"
)

// This file makes the two causes of a lost order visible: messages without a key, and policies that give
// a group several slots.

// admitWithoutKey counts a message, and applies require-group-key with the exemptions of admitToGroup.
// q.mu must be held.
func (q *Queue) admitWithoutKey(p *publish) verdict {
	q.faults.CountKeyless(p.msg.Taken)
	held := p.msg.Delay < 0
	if p.dead || held || !private.Of(&q.settings.Load().Settings).RequireGroupKey() {
		return taken
	}
	q.b.warnOfRefusal(refusal{q: q, why: missingKey})
	return missingKey
}

func (r refusal) missingKeyError(queues int) *Error {
	e := refuse(PreconditionFailed, "%s requires a group key in %q; send the key, or turn off %s",
		queueName(r.q.name, r.q.vhost), r.q.own.GroupBy, queuekey.RequireGroupKey)
	// An MQTT 3 publisher would otherwise be disconnected, and repeat the message to the other queues.
	e.FullQueue, e.Partial = r.q.name, r.count < queues
	return e
}

func setsRequireGroupKey(d PolicyDef) bool {
	_, isSet := d.Definition.Get(queuekey.RequireGroupKey)
	return isSet
}

// warnOfEndedOrder finds the queues that have order per key only before the update. r may be nil.
func (u *PolicyUpdate) warnOfEndedOrder(r *Review) {
	u.unordered = nil
	var pace pacer
	for v, changes := range u.existingVHosts {
		future := u.afterChanges(v, changes)
		for _, q := range v.listedQueues.Snapshot().Scan {
			ordered := q.grouped && q.settings.Load().Limits.GroupConcurrency <= 1
			if ordered && future.settingsOf(q).Limits.GroupConcurrency > 1 {
				u.unordered = append(u.unordered, q)
			}
			pace.count()
		}
	}
	if r != nil && len(u.unordered) > 0 {
		r.warnings = append(r.warnings, "The order per key ends in "+nameQueues(u.unordered)+
			", because group-concurrency rises above 1. To keep the order, let no policy raise it there.")
	}
}

// nameQueues names only a few, because the text must fit into an HTTP header.
func nameQueues(queues []*Queue) string {
	const most = 5
	var names []string
	for _, q := range queues[:min(len(queues), most)] {
		names = append(names, queueName(q.name, q.vhost))
	}
	if len(queues) > most {
		names = append(names, fmt.Sprintf("and %d more", len(queues)-most))
	}
	return strings.Join(names, ", ")
}
