package migrate

import (
	"context"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/mgmt/api"
)

// books has what this run has seen of one queue on both brokers.
type books struct {
	due     int // the highest sum of arrived and the source's ready messages
	unready int // the source's other messages at the start
	arrived int

	// The evidence that can explain a shortfall on the source.
	setAside  int
	consumers bool // the queue had another consumer
	expiring  bool // a message had a TTL of its own
	gets      *int // the source's counter at the first count; nil if unknown
	broken    bool // a pass has failed while it held messages
	unseen    bool // a restart has ended a pass before it reported a message

	// The destination, since the start of the first pass.
	begun                         bool
	begunAt                       time.Time
	heldBefore                    int
	delivered, expired, displaced int
	tally                         moves.Tally // the latest
	transient                     bool        // a transient message has arrived
	restarted                     bool        // or has changed its leader
	endangered                    bool        // it has restarted after a transient message arrived
	deleted                       bool        // the queue
	consumed                      bool        // the queue has delivered a message
}

// observe takes nil for a missing queue.
func (b *books) observe(t *moves.Tally) {
	if t == nil {
		t = new(moves.Tally)
	}
	if t.Epoch != b.tally.Epoch {
		b.endEpoch(t)
	}
	if b.begun {
		b.delivered += t.Delivered - b.tally.Delivered
		b.consumed = b.consumed || t.Delivered > 0
		b.expired += t.Expired - b.tally.Expired
		b.displaced += t.Displaced - b.tally.Displaced
	}
	b.tally = *t
}

func (b *books) endEpoch(next *moves.Tally) {
	last := b.tally
	b.tally = moves.Tally{}
	if !b.begun {
		return
	}
	b.delivered -= last.Unacked // they are requeued or lost, unless they were acknowledged unobserved
	if next.Epoch == "" || next.Started == last.Started {
		b.deleted = true
		return
	}
	b.restarted = true
	b.endangered = b.endangered || b.transient
}

func (b *books) begin() {
	if !b.begun {
		b.begun = true
		b.begunAt = time.Now()
		b.heldBefore = b.tally.Held - b.tally.Unacked // those can leave without another delivery
	}
}

// usedWithin reports whether a pass has consumed from the source's queue in the last ms.
func (b *books) usedWithin(ms int64) bool {
	return b.arrived > 0 && time.Since(b.begunAt).Milliseconds() < ms
}

// dropped counts the messages that have left the destination's queue without a delivery or expiry.
// Other publishers can hide such a loss in the queue's length, but not in its count of displacements.
func (b *books) dropped() int {
	return max(b.displaced, b.heldBefore+b.arrived-b.delivered-b.expired-b.tally.Held)
}

// openBooks counts again, because the report can have waited for its confirmation. It leaves a failure
// to the queue's turn, which retries it.
func (m *migration) openBooks(ctx context.Context) {
	for _, c := range m.report.Unmovable {
		if q := m.planned[c.Object]; q != nil {
			q.books.unready = c.Total - c.States[ready]
		}
	}
	for _, q := range m.report.Queues {
		status, err := m.status(q)
		if err != nil {
			return
		}
		if status.Pass != nil { // its messages belong to an earlier run
			continue
		}
		counts, err := m.source.inspect(ctx, q)
		if isMissing(err) {
			counts.Messages = q.Messages
		} else if err != nil {
			return
		}
		m.enterCount(ctx, q, counts)
	}
}

// enterCount takes a count for which the queue had no pass.
func (m *migration) enterCount(ctx context.Context, q *migratedQueue, counts amqp.Queue) {
	b := &q.books
	if b.due == 0 { // a later count can include the consumer of a pass that has just ended
		b.consumers = counts.Consumers > 0
		stats, err := m.source.statistics(ctx, q)
		if err == nil {
			b.gets = new(stats.gets())
		}
	}
	b.due = max(b.due, b.arrived+counts.Messages)
}

// closeBooks returns the balance of each queue that had messages. left is the last survey, which is
// conclusive only if complete is true.
func (m *migration) closeBooks(ctx context.Context, left []api.Contents, complete bool) (all []balance) {
	surveyed := map[api.Object]api.Contents{}
	for _, c := range left {
		surveyed[c.Object] = c
	}
	patience := time.Now()
	if complete && !m.source.overview.isFireMQ() {
		patience = patience.Add(tickLag)
	}
	var unreachable error // one timeout is enough
	for _, q := range m.queues {
		c := surveyed[q.object()]
		if q.books.due+q.Messages+q.requeues.Count+c.Total == 0 {
			continue
		}
		b := balance{Object: q.object(), Had: q.books.due, Arrived: q.books.arrived}
		if unreachable == nil {
			unreachable = m.settle(ctx, q, c, patience, &b)
		}
		if unreachable == nil && complete && !q.failed && c.Summary == "" && q.requeues.Count > 0 && *b.Remaining == 0 {
			unreachable = m.storeRequeues(q, 0, "")
		}
		if unreachable != nil {
			b.fail("cannot verify the move: %s", unreachable)
		}
		all = append(all, b)
	}
	return all
}

// settle completes a balance with the final counts of both brokers. It waits for the source's
// statistics until the time of patience.
func (m *migration) settle(ctx context.Context, q *migratedQueue, c api.Contents, patience time.Time, b *balance) error {
	_, err := m.poll(q)
	if err != nil {
		return err
	}
	counts, err := m.source.inspect(ctx, q)
	deleted := isMissing(err) && c.Summary == ""
	if err != nil && !isMissing(err) {
		return err
	}
	k := &q.books
	remaining := max(counts.Messages, c.Total)
	// The messages that were never ready must not make up for missing ones.
	short := max(k.due-k.arrived-remaining+min(k.unready, c.Total-c.States[ready]), 0)
	if q.pass.id != "" { // it still holds them
		remaining += short
		short = 0
	}
	b.Had = k.arrived + remaining + short
	b.Arrived = k.arrived
	b.Remaining = &remaining
	b.Missing = short
	m.explainShortfall(ctx, q, b, deleted, patience)
	if b.Missing > 0 {
		b.fail("%d messages have left the source and are not known to have arrived; "+
			"check its dead-letter queue and the logs of both brokers", b.Missing)
	}
	if b.Missing > 0 && !deleted {
		b.note("the missing messages can have had an expiration that had passed; " +
			"the source counts those until they reach the head of the queue, and then discards or dead-letters them")
	}
	if k.broken {
		b.note("a shovel failed while it held messages, so the counts can include duplicates")
	}
	m.settleDestination(q, b)
	return nil
}

// settleDestination enters what has become of the messages that arrived.
func (m *migration) settleDestination(q *migratedQueue, b *balance) {
	k := &q.books
	if k.expired > 0 {
		b.note("%d messages have reached their TTL on the destination", k.expired)
	}
	b.Dropped = k.dropped()
	canLeave := k.consumed || k.expiring || q.forecast.MessageTTL != moves.None
	// A quorum queue keeps transient messages, but its dead-letter queue may not.
	endangered := k.endangered && (!k.tally.Quorum || canLeave && q.forecast.DeadLetters)
	if k.restarted && canLeave && !endangered && !k.deleted && b.Dropped > k.displaced {
		b.note("%d stored messages have left the destination's queue, which has consumers or a TTL; "+
			"a restart or leader change has reset its counters", b.Dropped-k.displaced)
		b.Dropped = k.displaced
	}
	switch {
	case m.o.AllowDrops:
	case endangered:
		b.fail("the destination has restarted or changed its leader after transient messages arrived; " +
			"classic queues have lost those that were not yet acknowledged, including dead letters")
	case b.Dropped > 0:
		b.fail("the destination dropped %d messages; check its length limit, "+
			"and its log for a purge, a deletion, a restart or a leader change", b.Dropped)
	}
}

// explainShortfall lowers b.Missing as far as there is evidence.
func (m *migration) explainShortfall(ctx context.Context, q *migratedQueue, b *balance, deleted bool, patience time.Time) {
	const expired = "left the source, where messages have a TTL"
	k, cfg := &q.books, q.settings.Config
	b.explain(k.setAside, "were set aside")
	switch {
	case k.broken && m.isLimited(q): // the delivery limit can have dropped them just as well
		return
	case k.unseen: // they can have been transient
		return
	case k.consumers:
		b.explain(b.Missing, "left the source while it had other consumers")
	case deleted && cfg.Expires != moves.None && !k.usedWithin(cfg.Expires):
		b.explain(b.Missing, "left the source with their queue, which has expires")
	case deleted || b.Missing == 0:
	case k.expiring:
		b.explain(b.Missing, expired)
	case cfg.MessageTTL != moves.None:
		b.explain(m.expirable(ctx, q, b.Had, patience), expired)
	}
	for b.Missing > 0 && k.gets != nil {
		stats, err := m.source.statistics(ctx, q)
		if taken := stats.gets() - *k.gets; err != nil || taken >= b.Missing || time.Now().After(patience) {
			b.explain(taken, "were taken from the source with basic.get")
			return
		}
		time.Sleep(sourcePoll)
	}
}

func isMissing(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && e.Code == amqp.NotFound
}
