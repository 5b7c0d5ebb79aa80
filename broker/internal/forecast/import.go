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

// Import forecasts the messages as a guarded transfer. safe[i] reports whether the messages that
// messages[i] pushes out reach queues that keep them. safe ends with the first message that may cause
// a loss. feeders is the result of FeedersOfBounded.
func Import(now int64, messages []Imported) (safe []bool, feeders []Source) {
	f := newImport(now, messages)
	f.copiesHeads = true // a batch is small, and a queue can have millions of messages
	safe = f.addImported(messages)
	if slices.ContainsFunc(f.order, (*Queue).exceedsCopy) {
		f = newImport(now, messages)
		safe = f.addImported(messages)
	}
	return safe, f.FeedersOfBounded()
}

func newImport(now int64, messages importBatch) *Forecast {
	f := New(now)
	f.expectsDelayed = true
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
func (r assumedRoom) TakeChunk()                 {}
func (r assumedRoom) Exceeded() bool             { return r.full }

func (f *Forecast) addImported(messages []Imported) (safe []bool) {
	for i, x := range messages {
		place, size := queue.Place{Key: uint64(i + 1)}, len(x.Msg.Body())
		f.latest = x.Msg
		var accepting, rejecting []*Queue
		for _, q := range x.To {
			p := f.Of(q)
			if p.settings.Config.Overflow == queue.DropHead || p.HasRoom(size) {
				accepting = append(accepting, p)
			} else {
				rejecting = append(rejecting, p)
			}
		}
		losesCopy := func(p *Queue) bool { return p.losesRefusedCopy(place, size) }
		if !f.AddWithoutLoss(x.Msg, place, accepting) || slices.ContainsFunc(rejecting, losesCopy) {
			return append(safe, false)
		}
		safe = append(safe, !slices.ContainsFunc(accepting, f.lacksTarget))
	}
	return safe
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

// expectDelayed adds the delayed messages that push others out when they are due, because each batch
// of an import would otherwise find the same room. A trial cannot copy them, so they have their average
// size, and the latest message stands in for those that leave in turn.
func (p *Queue) expectDelayed() {
	if !p.Bounded() {
		return
	}
	n, bytes := readyLater(p.q.LockState(), &p.settings.Config)
	p.q.UnlockState()
	f, outer := p.f, p.f.samples
	f.samples = map[uint16]sample{} // there can be many, and they are not the subject
	for left := int64(n); left > 0; left-- {
		size := bytes / left
		bytes -= size
		p.enqueue(new(message.Attributes), int(size), queue.Source{})
	}
	f.samples = outer
}
