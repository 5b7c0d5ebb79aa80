package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// Review submits the effects of the update. Errors: those of Review.Approve.
func (u *PolicyUpdate) Review(r *Review) *Error {
	if !r.canStop() {
		return nil
	}
	f := newForecast(u.b)
	for v, changes := range u.existingVHosts {
		f.changePolicies(r, v, changes)
	}
	f.report(r)
	return r.Approve()
}

func (f *forecast) changePolicies(r *Review, v *VHost, changes []*catalog.PolicyChange) {
	f.b.topo.RLock()
	future := &VHost{name: v.name, policies: v.policies}
	f.b.topo.RUnlock()
	for _, c := range changes {
		future.policies.Apply(c)
	}
	exchanges, queues := affectedBy(f.b, v, changes)
	var pace pacer
	for _, q := range queues { // all first, because one can be the dead-letter queue of another
		f.settings[q] = future.settingsOf(q)
		pace.count()
	}
	for _, q := range queues {
		if old := q.settings.Load(); !samePolicies(&old.Governing, &f.settings[q].Governing) {
			f.of(q).reconfigure(old)
		}
		pace.count()
	}
	for _, x := range exchanges {
		before, after := x.View().Governing, future.governing(f.b, policy.Exchanges, x.Name())
		if !samePolicies(&before, &after) {
			e := Effect{Object: Object{Kind: inventory.Exchange, VHost: v.name, Name: x.Name()}}
			notePolicies(&e, &before, &after)
			r.Add(e)
		}
		pace.count()
	}
}

func samePolicies(a, b *Governing) bool { return a.User == b.User && a.Operator == b.Operator }

func notePolicies(e *Effect, before, after *Governing) {
	note := func(kind string, before, after *policy.Policy) {
		switch {
		case before == after:
		case after == nil:
			e.Note("%s '%s' no longer applies.", kind, before.Name)
		case before == nil || before.Name == after.Name:
			e.Note("%s '%s' applies.", kind, after.Name)
		default:
			e.Note("%s '%s' takes over from '%s'.", kind, after.Name, before.Name)
		}
	}
	note("Policy", before.User, after.User)
	note("Operator policy", before.Operator, after.Operator)
}

// reconfigure computes the effect of the queue's new policies.
func (p *queueForecast) reconfigure(old *effective) {
	q, s := p.q, p.settings
	notePolicies(&p.Effect, &old.Governing, &s.Governing)
	held := QueueContents(q).Messages
	if q.IsStream() {
		lost, startsCompaction := q.stream.Preview(s.User, s.Operator)
		p.Lost[inventory.Stored] = lost
		if startsCompaction {
			p.AtRisk = held.Total() - lost
			p.Note("Compaction will keep only the newest message of each key among %s.", inventory.Messages(p.AtRisk))
		}
		return
	}
	if shrinks(q, s) {
		p.startTrial()
	}
	// Retained dead letters get one last attempt under the new settings.
	switch n := held[inventory.DeadLetters]; {
	case s.DeadLetterExchange == nil:
		p.Lost[inventory.DeadLetters] = n
	case old.AtLeastOnce() && !s.AtLeastOnce():
		p.Lost[inventory.DeadLetters] = n
		p.Uncertain += n
	}
	p.noteRisks(&old.Config, held)
}

// noteRisks warns of new settings that remove existing messages later.
func (p *queueForecast) noteRisks(old *queue.Config, held Inventory) {
	cfg := &p.settings.Config
	lowered := func(before, after int64) bool { return after >= 0 && (before < 0 || after < before) }
	warn := func(n int, format string, args ...any) {
		if n > 0 {
			p.AtRisk = max(p.AtRisk, n)
			p.Note(format, append([]any{inventory.Messages(n)}, args...)...)
		}
	}
	remaining := held.Total() - p.Lost.Total() - p.DeadLettered
	if lowered(old.Expires, cfg.Expires) {
		warn(remaining, "It will be deleted with %s once it is unused for %d ms.", cfg.Expires)
	}
	if lowered(old.DeliveryLimit, cfg.DeliveryLimit) {
		warn(remaining, "For its %s, earlier deliveries count toward the new delivery limit of %d.", cfg.DeliveryLimit)
	}
	if cfg.Overflow == queue.DropHead && (lowered(old.MaxLength, cfg.MaxLength) || lowered(old.MaxBytes, cfg.MaxBytes)) {
		waiting := held[inventory.Delayed] + held[inventory.Retrying] + held[inventory.Unacked]
		warn(waiting, "The length limit can drop more later, because it has %s delayed or unacknowledged.")
	}
}
