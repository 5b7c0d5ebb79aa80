package migrate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
)

const (
	// sourcePoll is the interval of counts during a pass, and of attempts after a failure.
	sourcePoll = time.Second
	// haltTimeout is how long the command waits for a pass that it has stopped.
	haltTimeout = 5 * time.Second
	// safeMargin is the number of requeues that a delivery limit must leave for the source's own
	// consumers. With fewer, stopping them can have brought whole prefetch windows to the limit.
	safeMargin = 10
)

// pass is the command's view of a moves.Pass.
type pass struct {
	id        string
	partial   bool        // it leaves some ready messages
	started   bool        // the destination has confirmed that
	quota     int         // messages
	forwarded int         // included in books.arrived
	before    moves.Tally // at its start
}

func (q *migratedQueue) shovelName() string { return moves.ShovelName(q.Name) }

func (m *migration) status(q *migratedQueue) (status moves.Status, err error) {
	err = m.request(ops.GetMove.At(q.VHost, q.Name), &status)
	if apiclient.IsNotFound(err) { // the vhost
		err = nil
	}
	return status, err
}

// advance starts or watches a queue's pass. An error is final only with done.
func (m *migration) advance(ctx context.Context, q *migratedQueue) (done bool, _ error) {
	if q.progressed.IsZero() {
		q.progressed = time.Now()
	}
	// The status is read first: an empty queue proves nothing while a pass holds deliveries.
	own := q.pass
	p, err := m.poll(q)
	switch {
	case err != nil:
		return false, err
	case p == nil && time.Now().Before(q.retryAt):
		return false, nil
	case p == nil:
		return m.startPass(ctx, q)
	case !p.Ended:
		return false, m.watchPass(ctx, q, p)
	case p.ID != own.id:
		return false, nil
	case p.Problem == "":
		return !own.partial, nil
	case p.Unsettled && !q.amqp10 && !m.source.overview.isFireMQ() && strings.HasSuffix(p.Problem, "INTERNAL_ERROR"):
		return true, fmt.Errorf("%s; RabbitMQ fails in this way at an AMQP 1.0 message that it cannot convert to AMQP 0-9-1; "+
			"select the queue with --amqp10-queues", p.Problem)
	}
	q.retryAt = time.Now().Add(sourcePoll)
	return false, errors.New(p.Problem)
}

// poll enters the destination's state into the books, and removes a pass that has ended. It returns
// nil if there was no pass.
func (m *migration) poll(q *migratedQueue) (*moves.Pass, error) {
	status, err := m.status(q)
	if err != nil {
		return nil, err
	}
	q.books.observe(status.Queue)
	p := status.Pass
	if q.pass.id != "" && (p == nil || p.ID != q.pass.id) {
		err = m.writeOff(q)
	}
	q.inherited = p != nil && p.ID != q.pass.id
	if p == nil || err != nil {
		return nil, err
	}
	if !q.inherited {
		q.count(p.Forwarded)
		q.books.expiring = q.books.expiring || p.Expiring
		q.books.transient = q.books.transient || p.Transient
	}
	if !p.Ended {
		return p, nil
	}
	err = m.settleRequeues(q, p)
	if err == nil {
		err = m.delete(ops.DeleteShovel.At(q.VHost, q.shovelName()))
	}
	if err != nil {
		return nil, err
	}
	if !q.inherited {
		q.books.setAside += p.SetAside
		q.books.broken = q.books.broken || p.Unsettled && p.Problem != ""
	}
	q.pass = pass{}
	q.inherited = false
	return p, nil
}

func (q *migratedQueue) count(forwarded int) {
	if n := forwarded - q.pass.forwarded; n > 0 {
		q.progressed = time.Now()
		q.books.arrived += n
		q.left = max(q.left-n, 0)
		q.pass.forwarded = forwarded
	}
}

// writeOff ends a pass that the destination does not know, usually after its restart. The growth of
// the queue is then the only evidence of the last arrivals.
func (m *migration) writeOff(q *migratedQueue) (err error) {
	now, before := q.books.tally, q.pass.before
	if !q.pass.started && now.Epoch == before.Epoch {
		err = m.settleRequeues(q, &moves.Pass{ID: q.pass.id})
	} else {
		q.books.unseen = q.books.unseen || q.pass.forwarded == 0 && now.Started != before.Started
		q.count(min(now.Held-before.Held, q.pass.quota))
		q.books.broken = true
	}
	q.pass = pass{}
	return err
}

func (m *migration) startPass(ctx context.Context, q *migratedQueue) (done bool, _ error) {
	counts, err := m.countReady(ctx, q)
	if isMissing(err) {
		return true, nil // the survey lists the queue if it is down rather than deleted
	}
	if err != nil {
		return false, err
	}
	q.left = counts.Messages
	if q.left == 0 && counts.Consumers > 0 && !m.o.LeaveMessages {
		// This can also be the connection of a FireMQ host that has crashed.
		return false, fmt.Errorf("waiting for its consumers on %s to stop, because they may hold messages", m.source.name())
	}
	if q.left == 0 {
		return true, nil
	}
	m.enterCount(ctx, q, counts)
	quota, err := m.quota(ctx, q)
	if err != nil {
		return isRefusal(err), err
	}
	id := rand.Text()
	err = m.chargeRequeue(q, id)
	if err != nil {
		return false, err
	}
	q.books.begin()
	q.pass = pass{id: id, partial: quota < q.left, quota: quota, before: q.books.tally}
	q.countedAt = time.Now()
	m.passes++
	_, err = m.call(ops.StartMove.With(moves.Request{
		ID: id, URI: m.source.uri(q.VHost), Messages: quota, AMQP10: q.amqp10, Cautious: !m.bears(q, safeMargin),
	}, q.VHost, q.Name))
	q.pass.started = err == nil
	return false, err
}

func (m *migration) countReady(ctx context.Context, q *migratedQueue) (amqp.Queue, error) {
	counts, err := m.source.inspect(ctx, q)
	// A recount requeues the message that it finds, which must leave an attempt for the pass.
	doubtful := m.verifying && q.settings.Config.Quorum && !m.source.overview.isFireMQ()
	if err != nil || counts.Messages+counts.Consumers > 0 || !doubtful || !m.bears(q, 2) {
		return counts, err
	}
	counts, err = m.source.recount(ctx, q)
	if err != nil || counts.Messages > 0 {
		err = errors.Join(err, m.chargeRequeue(q, ""))
	}
	return counts, err
}

// quota returns how many messages the next pass may fetch.
func (m *migration) quota(ctx context.Context, q *migratedQueue) (int, error) {
	forecasts, err := m.forecast(ctx, nil, q)
	if err != nil {
		return 0, err
	}
	f := forecasts[0]
	q.forecast = f
	err = m.judge(ctx, q)
	switch {
	case err != nil:
		return 0, err
	case !m.isLimited(q): // a requeue costs nothing, and a waiting pass uses new room at once
		return q.left, nil
	case f.Alarm:
		return 0, errors.New("waiting for the destination's memory or disk alarm to clear")
	case !f.Rejects:
		return q.left, nil
	case f.Room == 0:
		return 0, fmt.Errorf("waiting for room: the destination rejects messages beyond its %s; start its consumers or raise the limit", f.Limit)
	}
	return f.Room, nil
}

// watchPass stops the pass of an earlier run, and one whose remaining messages have expired or gone
// to another consumer.
func (m *migration) watchPass(ctx context.Context, q *migratedQueue, p *moves.Pass) (err error) {
	if time.Since(q.countedAt) >= sourcePoll {
		var counts amqp.Queue
		counts, err = m.source.inspect(ctx, q)
		q.countedAt = time.Now()
		q.books.consumers = q.books.consumers || counts.Consumers > 1 && !q.books.broken
		dry := err == nil && counts.Messages+p.Pending == 0 && time.Since(q.progressed) >= sourcePoll
		if dry || q.inherited {
			err = m.stopPass(q)
		}
	}
	if p.Problem != "" {
		return errors.New(p.Problem)
	}
	return err
}

func (m *migration) stopPass(q *migratedQueue) error {
	_, err := m.call(ops.StopMove.At(q.VHost, q.Name))
	return err
}

// halt ends a queue's pass. It leaves a blocked one running if the source would count the requeue.
func (m *migration) halt(q *migratedQueue) error {
	if q.pass.id == "" && !q.inherited {
		return nil
	}
	name := console.Printable(moves.ShovelName(q.Name))
	err := m.stopPass(q)
	for deadline := time.Now().Add(haltTimeout); err == nil; time.Sleep(migrationPoll / 4) {
		var p *moves.Pass
		p, err = m.poll(q)
		switch {
		case err != nil:
		case p == nil || p.Ended:
			return nil
		case p.Problem == "" && time.Now().Before(deadline):
		case m.isLimited(q):
			return fmt.Errorf("shovel %s keeps running until the destination accepts the messages that it holds, "+
				"because the source would count their requeue toward its delivery limit", name)
		default:
			err = m.delete(ops.DeleteShovel.At(q.VHost, q.shovelName()))
		}
	}
	return fmt.Errorf("shovel %s may still be running: %w", name, err)
}

// removeStoredShovels removes the shovels that the command of an earlier release has left. They
// reconnect without a bound.
func (m *migration) removeStoredShovels() error {
	var all []struct{ VHost, Name string }
	err := m.request(ops.ListComponentParameters.At("shovel"), &all)
	for _, stored := range all {
		for _, q := range m.queues {
			if stored.VHost == q.VHost && stored.Name == moves.ShovelName(q.Name) {
				err = errors.Join(err, m.chargeRequeue(q, ""), m.delete(ops.DeleteParameter.At("shovel", q.VHost, stored.Name)))
			}
		}
	}
	return err
}
