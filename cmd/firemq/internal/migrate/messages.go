package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	parallelQueues = 4
	migrationPoll  = 200 * time.Millisecond
)

var (
	errInterrupted = errors.New("interrupted: run the command again to resume")
	errOutage      = errors.New("a broker does not respond: run the command again when it does")
)

// endsRun reports whether an error leaves the remaining queues and streams untried.
func endsRun(err error) bool { return errors.Is(err, errInterrupted) || errors.Is(err, errOutage) }

// migratedQueue is the progress of one queue. A later run finds all that it needs in the brokers.
type migratedQueue struct {
	VHost    string `json:"vhost"`
	Name     string `json:"name"`
	Messages int    `json:"messages"` // at the start

	stream, failed bool
	progressed     time.Time
	problem        string // the last one printed

	// Only a queue has these.
	amqp10, durable    bool
	settings           sourceSettings
	forecast           moves.Forecast // the latest
	left               int            // ready messages
	pass               pass           // zero: this run has none at present
	inherited          bool           // the destination has a pass of an earlier run
	countedAt, retryAt time.Time
	requeues           requeues
	books              books

	copy streamBooks
}

func (q *migratedQueue) object() api.Object {
	o := api.Object{Type: "queue", VHost: q.VHost, Name: q.Name}
	if q.stream {
		o.Type = "stream"
	}
	return o
}

func (q *migratedQueue) String() string { return nameOf(q.object()) }

func (m *migration) totals() (moved, total int) {
	for _, q := range m.queues {
		moved += q.books.arrived
		total += q.books.arrived + q.left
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
	var outage error
	for {
		for i := 0; i < min(len(open), parallelQueues) && ctx.Err() == nil && outage == nil; i++ {
			q := open[i]
			done, err := m.advance(ctx, q)
			stalled := !done && time.Since(q.progressed) > m.o.Timeout+m.source.lag
			if stalled {
				done, err = true, errors.Join(fmt.Errorf("no progress for %s", m.o.Timeout), err, m.halt(q))
			}
			if err != nil && err.Error() != q.problem && ctx.Err() == nil {
				q.problem = err.Error()
				fmt.Fprintf(m.o.Err, "%s%s: %s\n", erase, q, console.Printable(console.OneLine(err)))
			}
			if done {
				q.failed = err != nil
				q.progressed = time.Time{}
				open = slices.Delete(open, i, i+1)
				i--
			}
			if stalled && len(open) > 0 {
				outage = m.checkOutage(ctx, q.VHost)
			}
		}
		if len(open) == 0 || ctx.Err() != nil || outage != nil {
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
		err := cmp.Or(outage, errInterrupted)
		m.calls = context.WithoutCancel(ctx)
		for _, q := range open[:min(len(open), parallelQueues)] {
			err = errors.Join(err, m.halt(q))
		}
		return err
	}
	return nil
}

// checkOutage follows the failure of one queue or stream. If a broker is down, each of the others
// would wait for a timeout of its own.
func (m *migration) checkOutage(ctx context.Context, vhost string) error {
	_, err := m.call(ops.GetCurrentUser.At())
	if err == nil {
		err = m.source.connect(ctx, vhost)
		m.source.close()
	}
	if err == nil || errors.Is(err, amqp.ErrVhost) || ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("%w (%w)", errOutage, err)
}
