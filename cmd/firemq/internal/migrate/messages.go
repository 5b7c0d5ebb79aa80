package migrate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	parallelQueues = 4
	migrationPoll  = 200 * time.Millisecond
)

var errInterrupted = errors.New("interrupted: run the command again to resume")

// migratedQueue is the progress of one queue. The durable state is the source queue and the shovel,
// so a later run needs nothing from this one.
type migratedQueue struct {
	VHost    string `json:"vhost"`
	Name     string `json:"name"`
	Messages int    `json:"messages"` // at the start

	stream, failed bool
	moved, left    int
	quota          int   // the count at which this run's shovel deletes itself; 0: there is none
	forwarded      int   // by that shovel, and included in moved
	lifetime       int64 // ms after which FireMQ discards a message that has no consumer
	progressed     time.Time
	problem        string // the last one printed
}

func (q *migratedQueue) object() api.Object {
	o := api.Object{Type: "queue", VHost: q.VHost, Name: q.Name}
	if q.stream {
		o.Type = "stream"
	}
	return o
}

func (q *migratedQueue) String() string { return nameOf(q.object()) }

func (q *migratedQueue) shovel() string {
	if name := "firemq-migrate." + q.Name; len(name) <= 255 {
		return name
	}
	return fmt.Sprintf("firemq-migrate.%x", sha256.Sum256([]byte(q.Name)))
}

func (q *migratedQueue) statusPath() string { return api.Path("shovels", "vhost", q.VHost, q.shovel()) }

func (q *migratedQueue) parameterPath() string {
	return api.Path("parameters", "shovel", q.VHost, q.shovel())
}

// count records the shovel's counter, which starts again when FireMQ restarts.
func (q *migratedQueue) count(forwarded int) {
	if forwarded < q.forwarded {
		q.forwarded = 0
	}
	if forwarded > q.forwarded {
		q.progressed = time.Now()
	}
	q.moved += forwarded - q.forwarded
	q.forwarded, q.left = forwarded, q.quota-forwarded
}

func (m *migration) totals() (moved, total int) {
	for _, q := range m.queues {
		moved += q.moved
		total += q.moved + q.left
	}
	return moved, total
}

func (m *migration) workingQueues() []*migratedQueue {
	return slices.DeleteFunc(slices.Clone(m.queues), func(q *migratedQueue) bool { return q.failed })
}

// moveMessages moves the messages that are ready in each queue when its turn comes.
func (m *migration) moveMessages(ctx context.Context) error {
	erase, interval := "", logEvery
	if m.o.IsTerminal {
		erase, interval = "\r\x1b[K", 0
	}
	open, shown := m.workingQueues(), time.Now()
	for {
		for i := 0; i < min(len(open), parallelQueues) && ctx.Err() == nil; i++ {
			q := open[i]
			done, err := m.advance(ctx, q)
			if !done && time.Since(q.progressed) > m.o.Timeout+m.source.lag {
				done, err = true, errors.Join(fmt.Errorf("no progress for %s", m.o.Timeout), err, m.stopShovel(q))
			}
			if err != nil && err.Error() != q.problem && ctx.Err() == nil {
				q.problem = err.Error()
				fmt.Fprintf(m.o.Err, "%s%s: %s\n", erase, q, console.Printable(console.OneLine(err)))
			}
			if done {
				q.failed, q.quota, q.progressed = err != nil, 0, time.Time{}
				open = slices.Delete(open, i, i+1)
				i--
			}
		}
		if len(open) == 0 || ctx.Err() != nil {
			break
		}
		if moved, total := m.totals(); time.Since(shown) >= interval {
			fmt.Fprintf(m.o.Err, "%smoved %d of %d messages (%d%%)", erase, moved, total, 100*moved/max(total, 1))
			if shown = time.Now(); erase == "" {
				fmt.Fprintln(m.o.Err)
			}
		}
		time.Sleep(migrationPoll)
	}
	fmt.Fprint(m.o.Err, erase)
	if len(open) > 0 {
		err := errInterrupted
		m.calls = context.WithoutCancel(ctx)
		for _, q := range open[:min(len(open), parallelQueues)] {
			err = errors.Join(err, m.stopShovel(q))
		}
		return err
	}
	return nil
}

// advance starts or watches a queue's shovel. An error is final only with done.
func (m *migration) advance(ctx context.Context, q *migratedQueue) (done bool, _ error) {
	if q.progressed.IsZero() {
		q.progressed = time.Now()
	}
	// The status is read first: an empty queue proves nothing while a shovel holds deliveries.
	var status api.Shovel
	err := m.request("GET", q.statusPath(), nil, &status)
	switch {
	case err == nil && q.quota > 0:
		return m.watchShovel(ctx, q, status)
	case err == nil: // the shovel of an earlier run has an old count and can have old credentials
		return false, m.stopShovel(q)
	case !m.command.IsNotFound(err):
		return false, err
	case q.quota == 0:
		return m.startShovel(ctx, q)
	}
	_, err = m.call("GET", q.parameterPath(), nil)
	if !m.command.IsNotFound(err) { // a shovel also has no status before it starts
		return false, err
	}
	q.count(q.quota)
	return true, nil
}

func (m *migration) startShovel(ctx context.Context, q *migratedQueue) (done bool, _ error) {
	counts, err := m.source.inspect(ctx, q)
	if err == nil && m.verifying && counts.Messages+counts.Consumers == 0 {
		counts, err = m.source.recount(ctx, q)
	}
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound {
		return true, nil // the survey lists the queue if it is down rather than deleted
	}
	if err != nil {
		return false, err
	}
	q.left = counts.Messages
	if q.left == 0 && counts.Consumers > 0 && !m.o.LeaveMessages {
		// This can also be the connection of a FireMQ host that has crashed.
		return false, errors.New("waiting for its consumers on RabbitMQ to stop, because they may hold messages")
	}
	if q.left == 0 {
		return true, nil
	}
	err = m.checkLimits(ctx, q)
	if err != nil {
		return m.command.IsNotFound(err) || wouldDrop(err), err
	}
	// With "queue-length", the number of moved messages would disappear with the shovel, and could
	// exceed the number that was checked.
	_, err = m.call("PUT", q.parameterPath(), map[string]any{"value": map[string]any{
		"src-uri": m.source.uri(q.VHost), "src-queue": q.Name, "src-predeclared": true,
		"dest-uri": "amqp://" + vhostPath(q.VHost), "dest-queue": q.Name, "dest-predeclared": true, "dest-keep-routing": true,
		"ack-mode": "on-confirm", "src-delete-after": q.left, "reconnect-delay": 1,
	}})
	if err == nil {
		q.quota, q.forwarded, q.progressed = q.left, 0, time.Now()
		m.passes++
	}
	return false, err
}

// watchShovel stops a shovel whose remaining messages have expired or gone to another consumer.
func (m *migration) watchShovel(ctx context.Context, q *migratedQueue, status api.Shovel) (done bool, _ error) {
	q.count(int(status.Forwarded))
	if status.Reason != "" {
		return false, errors.New(status.Reason)
	}
	if status.Pending > 0 || time.Since(q.progressed) < max(m.source.lag, migrationPoll) {
		return false, nil
	}
	// A delivery can be on its way, and its requeue would count toward the delivery limit.
	all, err := m.source.survey(ctx, q.VHost)
	busy := func(c api.Contents) bool {
		return c.Object == q.object() && c.States[ready]+c.States[unacknowledged] > 0
	}
	if err != nil || slices.ContainsFunc(all, busy) {
		return false, err
	}
	err = m.request("GET", q.statusPath(), nil, &status)
	if err != nil || int(status.Forwarded) != q.forwarded {
		return false, nil // the shovel has advanced during the survey; the next poll sees how
	}
	err = m.stopShovel(q)
	return err == nil, err
}

func (m *migration) stopShovel(q *migratedQueue) error {
	if _, err := m.call("DELETE", q.statusPath(), nil); err != nil && !m.command.IsNotFound(err) {
		return fmt.Errorf("shovel %s may still be running: %w", console.Printable(q.shovel()), err)
	}
	return nil
}
