package forecast

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Transfer is a move, copy or replay of ready messages.
type Transfer struct {
	From Source
	// Copy returns a new reference to the message that the destinations receive for m, or nil.
	Copy func(m *message.Message) *message.Message
	// Guard returns the transfer's room in a stream. It is nil unless the transfer stops at a loss.
	Guard func(stream Source) StreamRoom

	origin origin // From, except for an import
}

// NewTransfer is New for a transfer.
func NewTransfer(now int64, x Transfer) *Forecast {
	f := New(now)
	x.origin = x.From
	f.transfer = x
	from := f.Of(x.From)
	from.busy = from.Bounded()
	return f
}

// Guarded reports whether the action is a transfer that stops at a loss.
func (f *Forecast) Guarded() bool { return f.transfer.Guard != nil }

// AddWithDrops adds the message that has a place in the transfer's source. It returns the number of
// messages that leave the queue for it.
func (p *Queue) AddWithDrops(m *message.Message, place queue.Place) int {
	dropped := func() int { return p.Lost.Total() + p.DeadLettered + p.Displaces(0, 0) }
	before := dropped()
	p.noteArrival(nil, &m.Attributes, len(m.Body()))
	p.force(m, p.f.sourceOf(place))
	return dropped() - before
}

// ApproveOverflow is AddWithoutLoss for a message that will really be added. A publisher can take the
// room that the forecast has found, so the route of dead letters matters even then.
func (f *Forecast) ApproveOverflow(m *message.Message, place queue.Place, to []*Queue) bool {
	approved := f.AddWithoutLoss(m, place, to) && !slices.ContainsFunc(to, f.lacksTarget)
	f.latest = nil
	return approved
}

// FeedersOfBounded returns the queues whose dead letters have reached a queue with limits.
func (f *Forecast) FeedersOfBounded() (feeders []Source) {
	for _, p := range f.order {
		if p.feedsBounded {
			feeders = append(feeders, p.q)
		}
	}
	return feeders
}

// AddWithoutLoss adds the message of a guarded transfer to all its destinations. It reports false, and
// leaves the effects unchanged, if a destination would reject it or any queue would lose a message.
func (f *Forecast) AddWithoutLoss(m *message.Message, place queue.Place, to []*Queue) bool {
	f.latest = m
	size := len(m.Body())
	var overflowing []*Queue
	for _, p := range to {
		cfg := &p.settings.Config
		switch {
		case p.lossy, p.Displaces(1, size) > 0:
			return false
		case p.Fits(size):
		case !DeadLettersExcess(p.q), cfg.Overflow != queue.DropHead && !p.HasRoom(size):
			return false
		default:
			overflowing = append(overflowing, p)
		}
	}
	if len(overflowing) == 0 {
		f.addToAll(m, place, to)
		return true
	}
	lost := f.losses()
	restore := f.saveEffects()
	f.addToAll(m, place, to)
	if f.losses() == lost && !slices.ContainsFunc(overflowing, f.lacksTarget) {
		return true
	}
	restore()
	for _, p := range overflowing {
		p.lossy = true
	}
	return false
}

func (f *Forecast) addToAll(m *message.Message, place queue.Place, to []*Queue) {
	for _, p := range to {
		if p.Kind == inventory.Stream { // the transfer has charged its room
			p.Add(len(m.Body()))
		} else {
			p.noteArrival(nil, &m.Attributes, len(m.Body()))
			p.force(m, f.sourceOf(place))
		}
	}
}

// lacksTarget reports whether a queue's excess may reach no other queue. Until the forecast has seen
// one of its dead letters, it judges by the route of the latest message.
func (f *Forecast) lacksTarget(p *Queue) bool {
	if p.DeadLettered > 0 || p.hasTarget || !DeadLettersExcess(p.q) {
		return false
	}
	if p.settings.DeadLetterExchange != nil { // a policy may have changed since the forecast began
		route, err := p.route(f.latest, queue.MaxLen)
		p.hasTarget = err == nil && len(route.Targets) > 0
	}
	return !p.hasTarget
}

// losses counts the messages that have left any queue without reaching another, and the events that
// may have that effect.
func (f *Forecast) losses() (n int) {
	for _, p := range f.order {
		n += p.Lost.Total() + p.retained + p.Displaces(0, 0) + p.unfollowed + p.unorderedRefusals()
	}
	return n
}

// saveEffects returns a function that resets all counts to their present values. Trials cannot be
// reset, so they stay fuller than their queues, which can only stop a transfer earlier.
func (f *Forecast) saveEffects() (restore func()) {
	var saved []outcome
	for _, p := range f.order {
		saved = append(saved, p.outcome)
	}
	return func() {
		for i, p := range f.order {
			p.outcome = outcome{Effect: inventory.Effect{Object: p.Object}}
			if i < len(saved) {
				p.outcome = saved[i]
			}
		}
	}
}
