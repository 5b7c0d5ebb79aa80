package forecast

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Imported is a message that a client has published with a guard.
type Imported struct {
	Msg *message.Message
	To  []Source
}

// Verdict is the result for one imported message. The zero value means that no forecast has seen it.
type Verdict struct {
	Examined bool
	Unsafe   []Source // destinations in which it may cause a loss, even if they seem to have room
	NoTarget []Source // destinations that have room, and must not overflow if a publisher takes it
}

// Import is a client's import. Its batches are forecast one at a time.
type Import struct {
	Quit <-chan struct{} // ends the reading of dead letters, as Timeout does
	// Feeders are the queues whose dead letters have reached, or will reach, a queue with limits. Those
	// in transit must have arrived before the next call of Next.
	Feeders []Source
}

// Next forecasts a batch as a guarded transfer. It returns the verdicts of one or more first messages.
func (x *Import) Next(now int64, messages []Imported) []Verdict {
	f := x.newForecast(now, messages)
	f.copiesHeads = true // a batch is small, and a queue can have millions of messages
	verdicts := f.addImported(x.Feeders, messages)
	if slices.ContainsFunc(f.order, (*Queue).exceedsCopy) {
		f = x.newForecast(now, messages)
		verdicts = f.addImported(x.Feeders, messages)
	}
	for _, q := range f.FeedersOfBounded() {
		if !slices.Contains(x.Feeders, q) {
			x.Feeders = append(x.Feeders, q)
		}
	}
	return verdicts
}

func (x *Import) newForecast(now int64, messages importBatch) *Forecast {
	f := New(now)
	f.quit, f.expectsDelayed = x.Quit, true
	f.transfer = Transfer{
		origin: &messages, // a key of a map
		Copy: func(m *message.Message) *message.Message {
			m.Retain(1)
			return m
		},
		Guard: func(stream Source) StreamRoom { return assumedRoom{stream.IsLimitedStream()} },
	}
	return f
}

// importBatch is the origin of an import. The key of a place counts its messages from 1.
type importBatch []Imported

func (b *importBatch) MessageAt(at queue.Place) *message.Message {
	m := (*b)[at.Key-1].Msg
	m.Retain(1)
	return m
}

// assumedRoom counts every dead letter for a stream with a size limit as a loss.
type assumedRoom struct{ full bool }

func (r assumedRoom) Take(*message.Message) bool { return !r.full }
func (r assumedRoom) TakeChunk(*message.Message) {}
func (r assumedRoom) Exceeded() bool             { return r.full }

func (f *Forecast) addImported(feeders []Source, messages []Imported) (verdicts []Verdict) {
	for _, q := range feeders {
		f.Of(q) // their delayed messages take room in other queues
	}
	for i, x := range messages {
		// A trial has the messages in the order of their publishes, but this one overtakes the last.
		if i > 0 && messages[i-1].Msg.Delay > 0 && x.Msg.Delay <= 0 {
			break
		}
		v := f.addOne(x, queue.Place{Key: uint64(i + 1)})
		verdicts = append(verdicts, v)
		if v.Unsafe != nil { // the trials cannot be reset
			break
		}
	}
	return verdicts
}

func (f *Forecast) addOne(x Imported, place queue.Place) Verdict {
	v, size := Verdict{Examined: true}, len(x.Msg.Body())
	f.latest = x.Msg
	var accepting, rejecting []*Queue
	var full []Source
	for _, q := range x.To {
		p := f.Of(q)
		if p.settings.Config.Overflow != queue.DropHead && !p.HasRoom(size) {
			rejecting = append(rejecting, p)
			continue
		}
		accepting = append(accepting, p)
		if !p.Fits(size) || p.Displaces(1, size) > 0 {
			full = append(full, q)
		}
	}
	if !f.AddWithoutLoss(x.Msg, place, accepting) {
		v.Unsafe = full
		return v
	}
	for _, p := range rejecting {
		// The message could overtake dead letters, which the queue would then refuse instead.
		awaitsLetters := p.arrivals.feeder != nil || p.arrivals.unknown || p.reserved > 0
		if awaitsLetters || p.losesRefusedCopy(place, size) {
			v.Unsafe = append(v.Unsafe, p.q)
		}
	}
	for _, p := range accepting {
		if f.lacksTarget(p) {
			v.NoTarget = append(v.NoTarget, p.q)
		}
	}
	return v
}

// losesRefusedCopy reports whether the queue dead-letters a message that it refuses, and that copy
// either reaches no queue or causes a loss.
func (p *Queue) losesRefusedCopy(place queue.Place, size int) bool {
	if !p.forwardsRefused() {
		return false
	}
	lost := p.f.losses()
	p.discard(p.f.sourceOf(place), size, queue.MaxLen)
	return p.f.losses() != lost
}

// expectDelayed reserves room for the queue's delayed messages, because each batch of an import would
// otherwise find the same room.
func (p *Queue) expectDelayed() {
	if !p.Bounded() {
		return
	}
	n, bytes := readyLater(p.q.LockState(), &p.settings.Config)
	p.q.UnlockState()
	f, outer := p.f, p.f.samples
	f.samples = map[uint16]sample{} // they can push out many, and an earlier batch has approved that
	p.reserve(n, bytes)
	f.samples = outer
}

// reserve takes room for messages that arrive after all others, and so push those out first. If they
// exceed the limits by themselves, they have their average size and can take any route.
func (p *Queue) reserve(n int, bytes int64) {
	if n <= 0 || !p.Bounded() || p.busy {
		return
	}
	cfg := &p.settings.Config
	p.reserved += n
	p.reservedBytes += bytes
	p.growth += n
	p.growthBytes += bytes
	switch {
	case p.trial != nil:
		lowerLimits(&p.trialConfig, n, bytes)
		p.trial.Reconfigure(p.trialConfig, p.remove)
	case cfg.Overflow == queue.DropHead && !p.HasRoom(0):
		p.startTrial()
	}
	if !DeadLettersExcess(p.q) {
		return
	}
	size := max((bytes+int64(n)-1)/int64(n), 1)
	var excess int64
	if cfg.MaxLength != queue.None {
		excess = int64(p.reserved) - cfg.MaxLength
	}
	if cfg.MaxBytes != queue.None {
		excess = max(excess, (p.reservedBytes-cfg.MaxBytes+size-1)/size)
	}
	if cfg.MessageTTL == 0 || excess > int64(n) {
		excess = int64(n)
	}
	if excess <= 0 {
		return
	}
	p.busy = true
	for _, q := range p.reachable() {
		p.f.Of(q).reserve(int(excess), excess*size)
	}
	p.busy = false
}
