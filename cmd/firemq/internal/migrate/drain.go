package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/mgmt/api"
)

// maxCopies ends the migration of streams that publishers keep extending.
const maxCopies = 5

// transfer moves and copies the messages. It succeeds only if the source has no others.
func (m *migration) transfer(ctx context.Context) error {
	stopRenewal := m.renewQueues(ctx)
	defer stopRenewal()
	err := m.removeStoredShovels()
	if err != nil {
		return fmt.Errorf("remove the shovels of an earlier run: %w", err)
	}
	lasting := context.WithoutCancel(ctx)
	ctx, stop := console.Interruptible(ctx)
	defer stop()
	m.source.timeout = min(max(m.o.Timeout, minRequestTimeout), requestTimeout)
	m.openBooks(ctx)
	for round := 1; ; round++ {
		before := m.copied
		left, err := m.drain(ctx)
		if !endsRun(err) {
			err = errors.Join(err, m.copyStreams(ctx))
		}
		// A copy takes time, in which any queue or stream can receive messages.
		if err != nil || m.copied == before {
			return errors.Join(err, m.conclude(lasting, left, err))
		}
		if round == maxCopies {
			return errors.Join(m.conclude(lasting, left, nil), m.leave("the source's streams keep growing", "stop their publishers"))
		}
	}
}

// drain moves messages until no more can be expected, or until their number has not fallen for the
// timeout. It returns what the source still holds.
func (m *migration) drain(ctx context.Context) ([]api.Contents, error) {
	fewest := math.MaxInt
	var progressed, shown, quietSince time.Time
	for {
		before, began := m.passes, time.Now()
		m.verifying = !quietSince.IsZero()
		err := m.moveMessages(ctx)
		if err != nil {
			return nil, err
		}
		left, err := m.remaining(ctx)
		if ctx.Err() != nil {
			return nil, errInterrupted
		}
		awaited := slices.DeleteFunc(slices.Clone(left), func(c api.Contents) bool { return !m.awaits(c) })
		if progressed.IsZero() {
			progressed, shown = time.Now(), time.Now()
		}
		if n := total(awaited); err == nil && n < fewest {
			fewest, progressed = n, time.Now()
		}

		// One survey proves nothing: its counts can be old, and a message can be between two queues.
		quiet := err == nil && len(awaited) == 0 && m.passes == before
		switch {
		case quiet && !m.verifying:
			quietSince = time.Now()
		case quiet && began.Sub(quietSince) >= m.source.lag:
			return left, nil
		case quiet:
		case time.Since(progressed) <= m.o.Timeout+m.source.lag:
			quietSince = time.Time{}
		case err == nil && m.passes > before:
			return left, m.leave("messages keep arriving", "stop the publishers")
		default:
			return left, err
		}
		if len(awaited) > 0 && time.Since(shown) >= logEvery {
			fmt.Fprintf(m.o.Err, "waiting for %d messages on the source, such as those of %s\n", total(awaited), describe(awaited[0]))
			shown = time.Now()
		}
		time.Sleep(max(migrationPoll, m.source.lag/10))
	}
}

// remaining omits the streams that are copied, because a copy leaves their messages in place.
func (m *migration) remaining(ctx context.Context) ([]api.Contents, error) {
	all, err := m.source.survey(ctx, m.o.VHost)
	if err != nil {
		return nil, fmt.Errorf("count the source's messages: %w", err)
	}
	return slices.DeleteFunc(all, func(c api.Contents) bool {
		q := m.planned[c.Object]
		return q != nil && q.stream
	}), nil
}

func (m *migration) selects(o api.Object) bool {
	return m.o.Queues == "" || (o.Type == "queue" || o.Type == "stream") && m.selected.MatchString(o.Name)
}

// awaits reports whether a later round can move some of these messages.
func (m *migration) awaits(c api.Contents) bool {
	if q := m.planned[c.Object]; q != nil {
		return !q.failed && (!m.o.LeaveMessages || c.States[ready] > 0)
	}
	return c.Type == "exchange" && m.selects(c.Object) && !m.o.LeaveMessages
}

// planRemaining reports the objects with messages that cannot be moved now.
func (m *migration) planRemaining(ctx context.Context) error {
	left, err := m.remaining(ctx)
	m.report.Unmovable = slices.DeleteFunc(left, func(c api.Contents) bool {
		return !m.selects(c.Object) || m.planned[c.Object] != nil && c.Total == c.States[ready]
	})
	return err
}

// conclude prints the result, also after a failure.
func (m *migration) conclude(ctx context.Context, left []api.Contents, failure error) error {
	m.calls = ctx
	m.source.close()      // an interruption has ended its connection
	if endsRun(failure) { // the source may be frozen, and the operator waits
		m.source.timeout = minRequestTimeout
	}
	all := m.closeBooks(ctx, left, failure == nil)
	all = append(all, m.closeStreamBooks(ctx)...)
	return errors.Join(m.printBalances(all), m.printTotals(left, failure))
}

func (m *migration) printTotals(left []api.Contents, failure error) error {
	moved, _ := m.totals()
	err := m.o.Say("%d messages moved", moved)
	if m.report.Streams != nil {
		err = cmp.Or(err, m.o.Say("%d stream messages copied", m.copied))
	}
	for _, q := range m.queues {
		if q.books.arrived > 0 && q.books.tally.Held > 0 && !q.forecast.Missing && q.lifetime() != moves.None {
			fmt.Fprintf(m.o.Err, "warning: %s: the moved messages expire after %d ms; start its consumers\n", q, q.lifetime())
		}
	}
	var selected []api.Contents
	for _, c := range left {
		label := "not selected"
		if m.selects(c.Object) {
			label = "left on the source"
			selected = append(selected, c)
		}
		fmt.Fprintf(m.o.Err, "%s: %s\n", label, describe(c))
	}
	failed := len(m.queues) - len(m.workingQueues())
	if failed > 0 && !endsRun(failure) { // otherwise, more queues can be waiting for their turn
		return fmt.Errorf("%d of %d queues were not moved completely: fix the problems above and run the command again", failed, len(m.queues))
	}
	if selected != nil {
		return cmp.Or(err, m.leave("the source still has messages", "keep it running"))
	}
	return err
}

// leave returns an error, unless the operator has accepted that messages stay on the source.
func (m *migration) leave(cause, fix string) error {
	if m.o.LeaveMessages {
		fmt.Fprintln(m.o.Err, "warning:", cause)
		return nil
	}
	return fmt.Errorf("%s: %s and run the command again, or add --leave-messages", cause, fix)
}

func total(all []api.Contents) (n int) {
	for _, c := range all {
		n += c.Total
	}
	return n
}

func nameOf(o api.Object) string {
	return console.Printable(fmt.Sprintf("%s '%s' in vhost '%s'", o.Type, o.Name, o.VHost))
}

func describe(c api.Contents) string { return nameOf(c.Object) + ": " + console.Printable(c.Summary) }
