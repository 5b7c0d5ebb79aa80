package forecast

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// SetPolicies gives a queue the settings that follow from its future policies. All calls must precede
// ApplyPolicies, because one queue can be the dead-letter queue of another.
func (f *Forecast) SetPolicies(q Source, s *catalog.Effective) {
	f.settings[q] = s
	if SamePolicies(&q.Settings().Governing, &s.Governing) {
		return
	}
	sm := q.LockState()
	defer q.UnlockState()
	if sm.Shrinks(&s.Config) {
		f.untrimmed[q] = true
	}
}

// ApplyPolicies computes the effect of SetPolicies on a queue. feeders lists the sources of its vhost
// with messages that are meant for another queue.
func (f *Forecast) ApplyPolicies(q Source, feeders func() []Source) {
	if old := q.Settings(); !SamePolicies(&old.Governing, &f.settings[q].Governing) {
		f.Of(q).reconfigure(old, feeders)
	}
}

// SamePolicies reports whether an object keeps its policy and its operator policy.
func SamePolicies(a, b *catalog.Governing) bool { return a.User == b.User && a.Operator == b.Operator }

// NotePolicies describes a change of an object's policies.
func NotePolicies(e *inventory.Effect, before, after *catalog.Governing) {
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
func (p *Queue) reconfigure(old *catalog.Effective, feeders func() []Source) {
	q, s := p.q, p.settings
	NotePolicies(&p.Effect, &old.Governing, &s.Governing)
	held := q.Contents().Messages
	if p.Kind == inventory.Stream {
		lost, startsCompaction := q.PreviewRetention(s)
		p.Lost[inventory.Stored] += lost
		if startsCompaction {
			p.AtRisk = held.Total() - lost
			p.Note("Compaction will keep only the newest message of each key among %s.", inventory.Messages(p.AtRisk))
		}
		return
	}
	if p.f.untrimmed[q] {
		p.f.nextStep()
		p.startTrial()
		p.trial.Reconfigure(s.Config, p.remove)
		p.forwardAllIfUnordered()
	}
	// Retained dead letters get one last attempt under the new settings.
	switch n := held[inventory.DeadLetters]; {
	case old.DeadLetterExchange == nil: // they are oversized, and Report counts those that lose their space
	case s.DeadLetterExchange == nil:
		p.Lost[inventory.DeadLetters] = n
	case old.AtLeastOnce() && !s.AtLeastOnce():
		p.Lost[inventory.DeadLetters] = n
		p.Uncertain += n
	}
	remaining := held.Total() - p.Lost.Total() - p.DeadLettered
	if lowered(old.Config.Expires, s.Config.Expires) {
		p.Warn(remaining, "It will be deleted with %s once it is unused for %d ms.", s.Config.Expires)
	}
	if lowered(old.Config.DeliveryLimit, s.Config.DeliveryLimit) {
		p.Warn(remaining, "For its %s, earlier deliveries count toward the new delivery limit of %d.", s.Config.DeliveryLimit)
	}
	if s.Limits.Tighter(old.Limits) {
		p.warnOfSlowerDeliveries(remaining)
	}
	if old.Config.Overflow != queue.DropHead && s.Config.Overflow == queue.DropHead && p.Bounded() {
		p.receiveRetained(feeders())
	}
}

// warnOfSlowerDeliveries reports the settings under which a longer wait loses messages.
func (p *Queue) warnOfSlowerDeliveries(n int) {
	cfg := &p.settings.Config
	sm := p.q.LockState()
	expires := cfg.MessageTTL != queue.None || sm.Len() > 0 && sm.Oldest().Expiry != 0
	p.q.UnlockState()
	if expires {
		p.Note("Its messages will wait longer, so more of them can expire.")
	}
	drops := cfg.Overflow == queue.DropHead && (cfg.MaxLength != queue.None || cfg.MaxBytes != queue.None)
	if drops {
		p.Note("It will fill sooner, and then drops its oldest messages.")
	}
	if expires || drops {
		p.Warn(n, "The slower delivery puts %s at risk.")
	}
}

func lowered(before, after int64) bool { return after >= 0 && (before < 0 || after < before) }

// receiveRetained adds the messages that other objects retain for a queue that stops rejecting them.
func (p *Queue) receiveRetained(feeders []Source) {
	for _, q := range feeders {
		if !p.f.Feeds(q, p.f.SettingsOf(q), p.q) {
			continue
		}
		counts := q.Counts()
		p.f.unblocked[q] = counts.DeadLetters
		for range counts.DeadLetters {
			p.enqueue(new(message.Attributes), int(counts.DeadLetterBytes)/counts.DeadLetters, queue.Source{})
		}
	}
}

// Feeds reports whether the dead letters of a queue, or the messages of a holder, can reach target.
func (f *Forecast) Feeds(q Source, s *catalog.Effective, target Source) bool {
	switch {
	case s.DeadLetterExchange == nil || q == target:
		return false
	case *s.DeadLetterExchange == "":
		return s.DeadLetterKey == nil || *s.DeadLetterKey == target.Object().Name
	}
	x := inventory.Object{Kind: inventory.Exchange, VHost: q.Object().VHost, Name: *s.DeadLetterExchange}
	if f.reached[x] == nil { // one walk serves all targets
		f.reached[x] = NewRoutes(q.Topology(), Change{}).follow(routeThrough(x.Name)).remaining
	}
	return f.reached[x][target.Object().Name]
}
