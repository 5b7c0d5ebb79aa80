package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/internal/deadletters"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// A queue's dead letters pass through its deadletters.Line, which keeps their order. They count in
// Queue.limbo. Compaction does not find them, so their positions stay valid.

// errBehind retains a dead letter that would overtake a retained one.
var errBehind = errors.New("an earlier dead letter has not been forwarded yet")

// deadLine returns the queue's line, and creates it at the first call. q.mu must be held.
func (q *Queue) deadLine() *deadletters.Line {
	if q.line == nil {
		q.line = new(deadletters.Line)
		if q.retained() > 0 { // recovery restores dead letters without their causes
			q.line.Obstacles.NoteUnknown()
		}
	}
	return q.line
}

// lineUp adds a dead letter to the line, and returns its ticket. q.mu must be held.
func (q *Queue) lineUp(t *turn, d *queue.Dead) deadItem {
	return deadItem{q: q, inLine: true, ticket: q.deadLine().Add(d, t.batch.deadLetterGate())}
}

// wakeLine lets the turn forward the dead letters that have waited for retained ones. q.mu must be
// held.
func (q *Queue) wakeLine(t *turn) {
	if q.line != nil && q.line.Due() {
		t.addDead(deadItem{q: q, inLine: true})
	}
}

// forwarder is the kind of goroutine that serves a line.
type forwarder uint8

const (
	byTicket forwarder = iota
	byFetch            // it has taken over the line
	byStop             // it retains the letters for the next start
)

// lineStep is the result of forwardNext.
type lineStep struct {
	found bool // a letter has left the line
	size  uint32
	more  bool // the caller must call again
}

// forwardNext forwards or retains the oldest letter that is due. It can wait while another
// goroutine does that for one letter. So when it reports no more, the ticket's letter is in its
// targets, unless the line waits for the disk or a transaction. q.line must be set, and no lock is
// held.
func (q *Queue) forwardNext(t *turn, ticket deadletters.Ticket, by forwarder) (step lineStep) {
	l := q.line
	l.Forwarding.Lock()
	defer l.Forwarding.Unlock()
	d := deadItem{q: q, ordered: true}
	step, err := q.takeNext(t, &d, ticket, by)
	if step.found {
		t.forward(&d, err)
	}
	return step
}

// takeNext moves the next letter to d. An error means that the queue must retain it.
func (q *Queue) takeNext(t *turn, d *deadItem, ticket deadletters.Ticket, by forwarder) (step lineStep, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.line
	l.Present(ticket)
	var head *queue.Dead
	if !l.Reading || by == byFetch {
		head = q.nextDue(t)
		if head != nil {
			step.found, err = q.loadDead(t, &head.Entry, by)
		} else if l.Reading {
			q.endReading(t)
		}
	}
	if !step.found {
		// The pager does not see these, and the wait may be long.
		if last := l.Behind(ticket, deadBatch); last != nil {
			dropCommitted(&last.Entry, q.b.store.Committed())
		}
		return step, nil
	}
	d.Dead = *head
	l.Pop()
	step.size = d.Entry.Size
	step.more = l.Due() || l.Reading
	return step, err
}

// nextDue returns the letter whose turn has come, or nil. Both locks must be held.
func (q *Queue) nextDue(t *turn) *queue.Dead {
	l := q.line
	if l.Retry.Running() && q.retrying == 0 {
		q.continueRetry(t)
	}
	head := l.Head()
	switch {
	case head == nil || l.AwaitsSpace.Load():
		return nil
	case head.Entry.Death != 0:
		if !l.Retry.Running() {
			q.beginRetry(t)
		}
	case q.retained() == 0:
		l.Obstacles.Clear()
	case head.Entry.Seq == 0 && l.Obstacles.Any():
		return nil // a refused publish cannot be retained, so it waits here for the next retry
	}
	return head
}

// loadDead gives the next letter its message, or reports that a fetch will call forwardUnread. An
// error means that the queue must retain the letter. Both locks must be held.
func (q *Queue) loadDead(t *turn, e *queue.Entry, by forwarder) (ready bool, err error) {
	l := q.line
	switch {
	case by == byStop:
		return true, errStopping
	case q.settings.Load().DeadLetterExchange == nil: // it is dropped
		return true, nil
	case l.Obstacles.BlocksAll():
		return true, errBehind
	case e.Msg != nil:
		return true, nil
	}
	if l.Window == nil {
		l.Window = q.b.reader.NewWindow()
	}
	e.Msg, err = l.Window.Take(e.Pos, t.mono)
	if e.Msg == nil && err == nil {
		if l.Window.Fetch(e.Pos, l.Upcoming, q.forwardUnread) {
			l.Reading = true
			return false, nil
		}
		err = errStopping
	}
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		l.Obstacles.NoteUnknown()
	}
	return true, err
}

// forwardUnread forwards the letters that are due, until one needs another read.
func (q *Queue) forwardUnread() {
	for more := true; more; {
		q.b.upkeep.awaitRoom(q.b.reader.Closing())
		q.b.upkeep.deadLetters.Wait(q.b.store)
		t := q.b.newTurn()
		for n, bytes := 0, int64(0); more && n < sweepBatch && bytes < q.b.backlog.Step(); n++ {
			step := q.forwardNext(t, 0, byFetch)
			bytes += int64(step.size)
			more = step.more
		}
		t.free()
	}
}

// endReading returns the line to the holders of tickets. q.mu must be held.
func (q *Queue) endReading(t *turn) {
	q.line.Reading = false
	if !q.deleted {
		q.apply(t) // sets the expiry timer, which has waited for the line
	}
}

// awaitSpace hands over a refused publish that does not fit on the disk, because it has no queue to
// wait in. The line waits for it, and the memory alarm bounds the publishes that are refused
// meanwhile.
func (d *deadItem) awaitSpace(p publish) {
	q := d.q
	if !d.ordered {
		q.b.disk.addOwn(p, nil)
		return
	}
	q.line.AwaitsSpace.Store(true)
	q.b.disk.addOwn(p, func() {
		q.line.AwaitsSpace.Store(false)
		q.b.upkeep.buryLater(burial{now: []deadItem{{q: q, inLine: true}}})
	})
}

// mayOvertake reports whether retained letters could be ahead of d. Line.Forwarding is held if d is
// ordered.
func (d *deadItem) mayOvertake() bool { return d.ordered && d.q.line.Obstacles.Any() }

// checkOrder returns errBehind if a dead letter would overtake a retained one in any target. It
// routes on trial, because a deduplication exchange would otherwise drop the letter at its retry.
func (t *turn) checkOrder(d *deadItem, s *policy.Settings) error {
	if !d.mayOvertake() {
		return nil
	}
	route, err := routeDeadLetter(d, s, t.now, dedup.Trial{})
	if err != nil {
		return err
	}
	var boundSince []*Queue // the targets of an older letter that was unroutable
	if key, found := d.q.line.Obstacles.UnroutableKey(string(d.Entry.Msg.Key())); found {
		boundSince = d.q.deadRouteOf(s, key)
	}
	waits := func(target *Queue) bool { return d.waitsFor(target) || slices.Contains(boundSince, target) }
	if slices.ContainsFunc(route.queues, waits) {
		return errBehind
	}
	return nil
}

// waitsFor reports whether an older letter is retained for the target. d must be ordered.
func (d *deadItem) waitsFor(target *Queue) bool { return d.q.line.Obstacles.BlocksTarget(target.name) }

// deadRouteOf returns the targets of a dead letter with that routing key and no headers.
func (q *Queue) deadRouteOf(s *policy.Settings, key string) []*Queue {
	if s.DeadLetterKey != nil {
		key = *s.DeadLetterKey
	}
	probe := &decoded{p: new(table.Properties), trial: dedup.Trial{}}
	queues, _ := q.b.routes.RouteKeys(nil, q.vhost, *s.DeadLetterExchange, [][]byte{[]byte(key)}, probe)
	return queues
}

// refusedBy returns the cause for which d is retained, and makes later letters for that target wait.
// They do not wait for a letter that even the empty target would refuse. Letters for the other targets
// of d do not wait either, or one full queue would stop all that share an audit queue with it.
func (d *deadItem) refusedBy(target *Queue) error {
	limit := target.settings.Load().Config.MaxBytes
	if limit != queue.None && int64(d.Entry.Size) > limit {
		return fmt.Errorf("the message exceeds the max-length-bytes of target queue '%s'; raise that limit", target.name)
	}
	if d.ordered {
		d.q.line.Obstacles.NoteTarget(target.name)
	}
	return targetFull(target)
}

// noteUnroutable makes later letters wait for one without a target, as soon as it has one. If its key
// has a route, the cause is a cycle or a header. No retry may ever forward such a letter, so no other
// must wait for it.
func (d *deadItem) noteUnroutable(s *policy.Settings) {
	key := string(d.Entry.Msg.Key())
	if d.ordered && len(d.q.deadRouteOf(s, key)) == 0 {
		d.q.line.Obstacles.NoteUnroutable(key)
	}
}
