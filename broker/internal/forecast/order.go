package forecast

import (
	"time"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// The dead letters of one queue keep their order. If those of one step reach a queue over several
// paths, disk reads decide how they interleave.
// The order decides which messages a full queue removes or refuses. A forecast runs one order, and
// this file extends its result to an upper bound for all orders.

// The trims of a policy change wait for each other only until a deadline. A forecast relies on that
// order for maxOrderedBytes of dead letters, which a disk reads in a small part of the time.
const (
	maxOrderedBytes = 64 << 20
	letterOverhead  = 1 << 10 // the work for a dead letter besides its body, in bytes
)

// arrivalOrder records the paths into a queue, and what the queue has done with their messages.
type arrivalOrder struct {
	offered int    // messages, including those that the queue refuses
	largest int    // body among them, in bytes
	feeder  *Queue // of the latest one; nil for a transfer
	step    int    // Forecast.step at that time
	unknown bool

	priority        int  // of the latest one; -1 if it has none
	mixedPriorities bool // and the queue sorts by them

	firstSeq       uint64 // of the arrivals in the trial
	removed        int    // messages that have left the trial
	largestRemoved int
	removedArrival bool
	emptied        bool // see forwardAllIfUnordered

	passesRefused bool // the queue is dead-lettering a message that it has refused

	refused       int
	refusedShared int // the part of refused that need not be a loss, because another queue has it too
}

// nextStep begins a trim.
func (f *Forecast) nextStep() {
	if f.letterBytes < maxOrderedBytes {
		f.step++
	}
}

// noteArrival records a message that reaches the queue. feeder is nil if a transfer adds it.
func (p *Queue) noteArrival(feeder *Queue, m *message.Attributes, size int) {
	cfg, o := &p.settings.Config, &p.arrivals
	priority := -1
	if m.HasPriority() && sortsByPriority(cfg) {
		priority = int(m.Priority)
	}
	o.mixedPriorities = o.mixedPriorities || o.offered > 0 && o.priority != priority
	merges := o.offered > 0 && o.step == p.f.step && o.feeder != feeder
	o.unknown = o.unknown || merges || feeder != nil && feeder.arrivals.unknown
	o.feeder, o.step, o.priority = feeder, p.f.step, priority
	o.offered++
	o.largest = max(o.largest, size)
}

func (o *arrivalOrder) noteRemoval(e *queue.Entry) {
	o.removed++
	o.largestRemoved = max(o.largestRemoved, int(e.Size))
	o.removedArrival = o.removedArrival || e.Seq >= o.firstSeq
}

func (o *arrivalOrder) noteRefusal(shared bool) {
	o.refused++
	if shared {
		o.refusedShared++
	}
}

// decidesRemovals reports whether another order can remove other messages. Arrivals of one priority
// that all stay push out the same messages in any order.
func (o *arrivalOrder) decidesRemovals() bool {
	return o.unknown && (o.removedArrival || o.mixedPriorities && o.removed > 0)
}

// empty passes all messages of a trial to dead.
func empty(t *queue.Trial, cfg queue.Config, dead func([]queue.Dead)) {
	cfg.Overflow, cfg.MaxLength = queue.DropHead, 0
	t.Reconfigure(cfg, dead)
}

// forwardAllIfUnordered dead-letters every message of the trial if any of them could leave the queue.
// The targets then receive everything that they can receive in any order.
func (p *Queue) forwardAllIfUnordered() {
	o := &p.arrivals
	displaces := o.decidesRemovals() && p.settings.DeadLetterExchange != nil && p.settings.Config.Overflow == queue.DropHead
	if displaces || p.forwardsRefused() && p.unorderedRefusals() > 0 {
		o.emptied = true
		empty(p.trial, p.settings.Config, p.remove)
	}
}

// returningLetter is a dead letter whose targets were still removing messages, so it closes a
// cycle.
type returningLetter struct {
	letter // without its original
	feeder *Queue
	cyclic []*Queue
	lost   bool // no other target has accepted it, so its feeder counts it as lost and uncertain
}

// maxReturning bounds the memory of Forecast.returning. Further letters remain lost and uncertain.
const maxReturning = 1 << 18

// followCycles adds the returning letters to their targets, in an unknown order. That is
// unnecessary if each of them can cause only one loss, because each is counted as one.
func (f *Forecast) followCycles() {
	for f.amplifies && len(f.returning) > 0 && time.Now().Before(f.Deadline) {
		last := len(f.returning) - 1 // depth first, which bounds the list
		letter := f.returning[last]
		f.returning = f.returning[:last]
		accepted := false
		for _, target := range letter.cyclic {
			target.arrivals.unknown = true
			took := target.offer(letter.feeder, &letter.letter)
			accepted = accepted || took
		}
		if p := letter.feeder; accepted && letter.lost && p.Uncertain > 0 {
			p.Lost[inventory.Ready]--
			p.Uncertain--
			p.DeadLettered++
		}
	}
}

// unorderedRefusals counts the refusals that can hit another message in another order.
func (p *Queue) unorderedRefusals() int {
	if !p.arrivals.unknown || p.added == 0 {
		return 0
	}
	return p.arrivals.refused
}

// assumeWorstOrder adds the further loss of the worst order. The trial is unusable afterwards.
func (p *Queue) assumeWorstOrder() {
	further := 0
	switch {
	case p.f.Guarded(): // it has stopped before a loss in any order
	case p.unorderedRefusals() > 0:
		further = p.furtherRefusals()
	case p.arrivals.decidesRemovals() && p.settings.DeadLetterExchange == nil:
		further = p.furtherDrops()
	}
	p.Lost[inventory.Ready] += further
	if further > 0 || p.arrivals.emptied && p.DeadLettered+p.Lost.Total() > 0 {
		p.Note("The numbers can be smaller, because they depend on the order in which messages arrive over several paths.")
	}
}

// furtherRefusals assumes that the largest arrivals take the room, and that the refused messages have
// no other target.
func (p *Queue) furtherRefusals() int {
	o := &p.arrivals
	fewest := p.added
	if p.settings.Config.MaxBytes != queue.None && o.largest > 0 {
		fewest = int(max(p.growthBytes, 0) / int64(o.largest))
	}
	return min(p.added, p.added-fewest+o.refusedShared)
}

// furtherDrops assumes that the largest messages that can stay fill the byte limit.
func (p *Queue) furtherDrops() int {
	limit, o := p.settings.Config.MaxBytes, &p.arrivals
	if limit == queue.None {
		return 0
	}
	kept, largest := 0, max(o.largest, 1)
	if o.mixedPriorities {
		largest = max(largest, o.largestRemoved)
	}
	empty(p.trial, p.settings.Config, func(batch []queue.Dead) {
		kept += len(batch)
		for i := range batch {
			largest = max(largest, int(batch[i].Entry.Size))
		}
	})
	return max(kept-int(limit/int64(largest)), 0)
}
