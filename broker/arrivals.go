package broker

import (
	"crypto/rand"
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/moves"
)

// This file serves messages that arrive from another broker: it previews them, and accounts for them
// afterwards. No lock is held for its exported methods.

// PreviewArrival forecasts how a queue would treat the messages, after the policy update that r has
// stopped. A missing queue is taken to have args, unless there are none. The caller adds
// where the broker keeps its data.
func (b *Broker) PreviewArrival(r *Review, a moves.Arrival, args table.Table) moves.Forecast {
	future := b.futureVHost(a.VHost, r.update)
	storage := &moves.Storage{NoSync: b.opt.NoSync}
	q, exists := b.Queue(a.VHost, a.Queue)
	if !exists {
		own, invalid := policy.Parse(args, policy.Properties{Durable: true}, a.Queue)
		if len(args) == 0 || invalid != nil {
			return moves.Forecast{Missing: true, Storage: storage}
		}
		q = &Queue{b: b, vhost: a.VHost, name: a.Queue, own: &own}
		q.sm.Init(own.Config)
	}
	s := future.settingsOf(q)
	f := moves.Forecast{
		Room: a.Messages, Rejects: s.Config.Overflow == queue.RejectPublish, Alarm: b.Alarmed(),
		MessageTTL: s.Config.MessageTTL, Expires: s.Config.Expires,
		DeadLetters: s.DeadLetterExchange != nil, Deduplicates: s.Dedup.On, Storage: storage,
	}
	if exists {
		q.describeStorage(s, storage)
	}
	after := forecast.New(b.opt.Now())
	after.Rerouted = r.update != nil // an import can add routes
	redirected := f.DeadLetters && a.DeadLetterExchange != nil && *a.DeadLetterExchange != *s.DeadLetterExchange
	if f.DeadLetters && (f.MessageTTL != queue.None || redirected) && !after.Rerouted {
		f.DeadLetters = slices.ContainsFunc(b.queuesOf(a.VHost), func(target *Queue) bool {
			return after.Feeds(forecastSource{q}, s, forecastSource{target})
		})
	}
	if !exists {
		q.settings.Store(s)
	}
	after.Migrate(forecastSource{q}, s, a, &f)
	return f
}

func (q *Queue) describeStorage(s *effective, storage *moves.Storage) {
	storage.NonDurable = !q.declared
	storage.Exclusive = q.exclusive
	storage.AutoDelete = q.autoDelete
	storage.Stream = q.IsStream()
	storage.Classic = !storage.Stream && !q.isQuorum
	storage.Retention = storage.Stream && q.stream.WouldRemove(s.User, s.Operator)
}

// futureVHost has only the name and the policies of a vhost. u may be nil.
func (b *Broker) futureVHost(name string, u *PolicyUpdate) *VHost {
	future := &VHost{name: name}
	b.topo.RLock()
	defer b.topo.RUnlock()
	if v := b.topo.vhosts[name]; v != nil {
		future.policies = v.policies
	}
	if u != nil {
		for _, c := range u.changes[name] {
			future.policies.Apply(c.Policy)
		}
	}
	return future
}

// Tally returns the counts from which a migration learns what has become of its messages. The first
// call starts the counting.
func (q *Queue) Tally() moves.Tally {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tally == nil {
		q.tally = &moves.Tally{Epoch: rand.Text(), Started: q.b.opened, Quorum: q.isQuorum}
	}
	c := q.counts()
	t := *q.tally
	t.Held = c.Ready + c.Unacked + c.Delayed
	t.Unacked = c.Unacked
	t.Delivered = int(c.Stats.Delivered())
	return t
}

// tallyDeath requires q.mu.
func (q *Queue) tallyDeath(reason queue.Reason) {
	switch {
	case q.tally == nil:
	case reason == queue.Expired:
		q.tally.Expired++
	case reason == queue.MaxLen:
		q.tally.Displaced++
	}
}

// Renew restarts the timer of x-expires, as a declaration does.
func (q *Queue) Renew() { q.used.Store(q.b.mono()) }

// PublishMoved is PublishTo without deduplication, because another queue has accepted the message.
func (ch *Channel) PublishMoved(queue []byte, p *Publish) *Error {
	p.skipDedup = true
	return ch.PublishTo(queue, p)
}
