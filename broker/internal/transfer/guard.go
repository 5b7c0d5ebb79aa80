package transfer

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Mode selects when a Guard stops a destination.
type Mode uint8

const (
	// StopAtLoss allows an overflow whose displaced messages reach a dead-letter queue.
	StopAtLoss Mode = iota
	// StopAtLimit stops at every length limit and at a TTL of 0.
	StopAtLimit
	// AllowDrops never stops. A queue that rejects publishes still refuses messages.
	AllowDrops
)

// Advice is the end of a Guard's errors. Its verb stands for the fix of the particular error.
type Advice string

// The advice depends on where the messages come from.
const (
	FromQueue  Advice = `; the remaining messages stay in the source queue. %s, or add --allow-drops ("allow_drops": true)`
	FromTrash  Advice = `; the remaining messages stay in the trash. %s, or add --allow-drops ("allow_drops": true)`
	FromClient Advice = `. %s, or add --allow-drops`
)

// Guard is asked before a destination receives a message. Left to itself, a full queue would drop its
// oldest message, or dead-letter a copy of a message that then also returns to the source.
type Guard struct {
	mode    Mode
	advice  Advice
	from    browse.Cursor
	stopped map[Queue]*base.Error
	streams map[Queue]*streamRoom

	expectsLetters bool
}

// NewGuard returns the guard of a request that starts at the cursor, or that of an import.
func NewGuard(mode Mode, advice Advice, from browse.Cursor) *Guard {
	return &Guard{mode: mode, advice: advice, from: from, stopped: map[Queue]*base.Error{}, streams: map[Queue]*streamRoom{}}
}

// room is what a destination has for one message.
type room struct {
	fits        bool
	displaced   int  // retained oversized messages whose space it needs
	mayOverflow bool // as in Item
}

// roomIn requires the lock that guards state. A consumer's room does not count for a queue that drops
// its head, because the consumer may leave.
func roomIn(state *queue.Queue, cfg *queue.Config, size int, countDelayed bool) room {
	n, bytes := 1, int64(size)
	displaced := state.Displaces(cfg, n, bytes)
	if countDelayed && cfg.Overflow == queue.DropHead { // the limit meets them only when they are due
		retries, retryBytes := state.Retries()
		n += state.Delayed() - retries
		bytes += state.DelayedBytes() - retryBytes
	}
	return room{fits: state.HasRoom(cfg, n, bytes), displaced: displaced}
}

// admit returns the reason why a bounded queue or a stream must not receive a message, or nil.
func (g *Guard) admit(q Queue, r room) *base.Error {
	cfg := &q.Settings().Config
	switch {
	case g.stopped[q] != nil:
	case !r.fits && cfg.Overflow != queue.DropHead:
		e := base.Errorf(base.ResourceError, "%s is full", nameOf(q))
		e.FullQueue, e.Partial = q.Object().Name, true
		return e
	case g.mode == AllowDrops:
	case r.displaced > 0:
		g.stop(q, "is full and would drop messages that it retains because of their size", "Give it a dead-letter queue")
	case r.mayOverflow && forecast.DeadLettersExcess(q):
	case g.mode == StopAtLoss && (!r.fits || cfg.MessageTTL == 0) && forecast.DeadLettersExcess(q):
		verb := "would"
		if g.advice == FromClient { // an import has only an upper bound
			verb = "may"
		}
		g.stop(q, verb+" drop messages, because its dead-letter queue is missing, full or part of a cycle",
			"Raise its limits or those of that queue")
	case g.mode == StopAtLoss && !r.fits && q.IsStream():
		g.stop(q, "is a stream at its size limit, and would drop messages that this action has added",
			"Repeating the action would drop them too. Raise the limit first")
	case !r.fits:
		g.stop(q, "is full and would drop messages", "Raise its length limit")
	case cfg.MessageTTL == 0:
		g.stop(q, "would drop messages because its TTL is 0", "Raise its TTL")
	}
	return g.stopped[q]
}

func (g *Guard) stop(q Queue, cause, fix string) {
	g.stopped[q] = base.Errorf(base.ResourceError, "%s %s"+string(g.advice), nameOf(q), cause, fix)
}

// stoppedAmong returns the error of the first destination that is stopped, or nil.
func (g *Guard) stoppedAmong(to []Queue) *base.Error {
	for _, q := range to {
		if g.stopped[q] != nil {
			return g.stopped[q]
		}
	}
	return nil
}

func nameOf(q forecast.Source) string {
	o := q.Object()
	return base.QueueName(o.Name, o.VHost)
}

// admitNow is admit for a queue as it is. The lock that guards state must be held.
func (g *Guard) admitNow(q Queue, state *queue.Queue, m *message.Message, mayOverflow bool) *base.Error {
	s, size := q.Settings(), len(m.Body())
	if !forecast.Bounded(q, s) {
		return nil
	}
	r := roomIn(state, &s.Config, size, m.Delay > 0 && g.from.Stage.Scheduled())
	r.mayOverflow = mayOverflow
	if s.Config.Overflow != queue.DropHead {
		r.fits = !state.Rejects(size)
	}
	return g.admit(q, r)
}

// ExpectDeadLetters notes that an import's dead letters can take room in queues with limits. A queue's
// length then no longer shows its room.
func (g *Guard) ExpectDeadLetters() { g.expectsLetters = true }

// AdmitImport returns only the guard's own refusals, because a queue that rejects publishes does so
// itself. It needs a verdict for a message that would cause a dead letter, or meet one. No lock is held.
func (g *Guard) AdmitImport(to []Queue, m *message.Message, v forecast.Verdict) (decided bool, _ *base.Error) {
	if e := g.stoppedAmong(to); e != nil {
		return true, e
	}
	for _, q := range to {
		decided, e := g.admitToQueue(q, m, v)
		if !decided || e != nil {
			return decided, e
		}
	}
	for _, q := range to { // last, because they charge their room
		if !q.IsLimitedStream() {
			continue
		}
		g.streamRoom(q).TakeChunk(m)
		g.admitToStream(q, m)
		if g.stopped[q] != nil {
			return true, g.stopped[q]
		}
	}
	return true, nil
}

func (g *Guard) admitToQueue(q Queue, m *message.Message, v forecast.Verdict) (decided bool, _ *base.Error) {
	s := q.Settings()
	if !forecast.Bounded(q, s) {
		return true, nil
	}
	r := roomIn(q.LockState(), &s.Config, len(m.Body()), true)
	q.UnlockState()
	// The queue's own refusal would dead-letter a copy, which may push messages out of a target.
	copies := s.Config.Overflow == queue.RejectPublishDLX && s.DeadLetterExchange != nil
	overflows := !r.fits || s.Config.MessageTTL == 0
	forwards := overflows && g.mode == StopAtLoss && (copies || forecast.DeadLettersExcess(q))
	if !v.Examined && (forwards || g.expectsLetters) {
		return false, nil
	}
	unsafe := slices.Contains(v.Unsafe, forecast.Source(q))
	if unsafe && !overflows { // dead letters are on their way to it
		r.fits = false
	}
	r.mayOverflow = forwards && !unsafe && !slices.Contains(v.NoTarget, forecast.Source(q))
	full := g.admit(q, r)
	if full != nil && (unsafe || copies && !r.mayOverflow) {
		return true, full
	}
	return true, g.stopped[q]
}
