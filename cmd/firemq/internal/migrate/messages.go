package migrate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	parallelQueues = 4
	migrationPoll  = 200 * time.Millisecond
	// maxPasses ends the migration of a queue that publishers keep refilling.
	maxPasses = 5
)

var errInterrupted = errors.New("interrupted: run the command again to resume")

// migratedQueue is the progress of one queue. The durable state is the source queue and the shovel,
// so a later run needs nothing from this one.
type migratedQueue struct {
	VHost    string `json:"vhost"`
	Name     string `json:"name"`
	Messages int    `json:"messages"` // at the start

	stream       bool
	left, passes int
	forwarded    int64
	progressed   time.Time
	problem      string // the last one printed
}

func (q *migratedQueue) String() string {
	kind := "queue"
	if q.stream {
		kind = "stream"
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", kind, console.Printable(q.Name), console.Printable(q.VHost))
}

func (q *migratedQueue) shovel() string {
	if name := "firemq-migrate." + q.Name; len(name) <= 255 {
		return name
	}
	return fmt.Sprintf("firemq-migrate.%x", sha256.Sum256([]byte(q.Name)))
}

func (q *migratedQueue) statusPath() string { return api.Path("shovels", "vhost", q.VHost, q.shovel()) }

func (m *migration) totals() (total, left int) {
	for _, q := range m.queues {
		total, left = total+max(q.Messages, q.left), left+q.left
	}
	return total, left
}

func (m *migration) moveMessages(ctx context.Context) error {
	ctx, stop := console.Interruptible(ctx)
	defer stop()
	erase, interval := "", logEvery
	if m.o.IsTerminal {
		erase, interval = "\r\x1b[K", 0
	}
	open, failed, shown := slices.Clone(m.queues), 0, time.Now()
	for {
		for i := 0; i < min(len(open), parallelQueues) && ctx.Err() == nil; i++ {
			q := open[i]
			done, err := m.advance(ctx, q)
			if !done && time.Since(q.progressed) > m.o.Timeout {
				done, err = true, errors.Join(fmt.Errorf("no progress for %s", m.o.Timeout), err, m.stopShovel(q))
			}
			if err != nil && err.Error() != q.problem && ctx.Err() == nil {
				q.problem = err.Error()
				fmt.Fprintf(m.o.Err, "%s%s: %s\n", erase, q, console.Printable(console.OneLine(err)))
			}
			if done {
				if open, i = slices.Delete(open, i, i+1), i-1; err != nil {
					failed++
				}
			}
		}
		if len(open) == 0 || ctx.Err() != nil {
			break
		}
		if total, left := m.totals(); time.Since(shown) >= interval {
			fmt.Fprintf(m.o.Err, "%smoved %d of %d messages (%d%%)", erase, total-left, total, 100*(total-left)/max(total, 1))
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
	if failed > 0 {
		return fmt.Errorf("%d of %d queues were not moved completely: fix the problems above and run the command again", failed, len(m.queues))
	}
	total, _ := m.totals()
	return m.command.Say("%d messages moved", total)
}

// advance checks a queue and starts its shovel if necessary. An error is final only with done.
func (m *migration) advance(ctx context.Context, q *migratedQueue) (done bool, _ error) {
	if q.progressed.IsZero() {
		q.progressed = time.Now()
	}
	// The status is read first: an empty queue proves nothing while a shovel holds deliveries.
	var status api.Shovel
	err := m.request("GET", q.statusPath(), nil, &status)
	active := err == nil
	if !active && !m.command.IsNotFound(err) {
		return false, err
	}
	counts, err := m.source.inspect(ctx, q)
	if err == nil && !active && counts.Messages+counts.Consumers == 0 {
		counts, err = m.source.recount(ctx, q)
	}
	if err != nil {
		return false, err
	}
	if q.left = counts.Messages + int(status.Pending); status.Forwarded != q.forwarded {
		q.forwarded, q.progressed = status.Forwarded, time.Now()
	}
	switch {
	case active && q.passes > 0 && status.Reason != "":
		return false, errors.New(status.Reason)
	case active && q.passes > 0:
		return false, nil
	case !active && q.left == 0 && counts.Consumers > 0:
		// This can also be the connection of a FireMQ host that has crashed.
		return false, errors.New("waiting for its consumers on RabbitMQ to stop, because they may hold messages")
	case !active && q.left == 0:
		return true, nil
	case q.passes == maxPasses:
		return true, errors.New("messages keep arriving; stop the publishers, and check that FireMQ reaches the same RabbitMQ")
	}
	if _, err := m.call("GET", api.Path("queues", q.VHost, q.Name)+"?columns=name", nil); err != nil {
		return m.command.IsNotFound(err), fmt.Errorf("on FireMQ: %w", err)
	}
	// This also updates the credentials in a shovel of an earlier run.
	_, err = m.call("PUT", api.Path("parameters", "shovel", q.VHost, q.shovel()), map[string]any{"value": map[string]any{
		"src-uri": m.source.uri(q.VHost), "src-queue": q.Name, "src-predeclared": true,
		"dest-uri": "amqp://" + vhostPath(q.VHost), "dest-queue": q.Name, "dest-predeclared": true, "dest-keep-routing": true,
		"ack-mode": "on-confirm", "src-delete-after": "queue-length", "reconnect-delay": 1,
	}})
	if err == nil {
		q.passes++
	}
	return false, err
}

func (m *migration) stopShovel(q *migratedQueue) error {
	if _, err := m.call("DELETE", q.statusPath(), nil); err != nil && !m.command.IsNotFound(err) {
		return fmt.Errorf("shovel %s may still be running: %w", console.Printable(q.shovel()), err)
	}
	return nil
}
