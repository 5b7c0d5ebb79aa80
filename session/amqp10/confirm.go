package amqp10

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

var (
	accepted = outcome(wire.DescAccepted)
	released = outcome(wire.DescReleased)
)

func outcome(d wire.Descriptor, fields ...any) wire.Value {
	return wire.Append(nil, wire.Composite(d, fields...))
}

func rejected(e *fault) wire.Value { return outcome(wire.DescRejected, e.value()) }

// publishRun maps the broker's sequence numbers to delivery IDs, from seq to the start of the next
// run. Both advance together while a client sends only unsettled messages, so one run is typical.
type publishRun struct {
	seq           uint64
	id            uint32
	settlesSecond bool
}

func (r *publishRun) deliveryID(seq uint64) uint32 { return r.id + uint32(seq-r.seq) }

// expectConfirm returns the sequence number for a delivery. The number is used again if the broker
// refuses the publish.
func (s *session) expectConfirm(id uint32, settlesSecond bool) uint64 {
	seq, last := s.lastSeq+1, &s.lastRun
	if last.seq != 0 && last.deliveryID(seq) == id && last.settlesSecond == settlesSecond {
		return seq
	}
	run := publishRun{seq, id, settlesSecond}
	s.c.d.Lock()
	if last.seq == seq {
		s.runs.items()[s.runs.len()-1] = run
	} else {
		s.runs.push(run)
	}
	s.c.d.Unlock()
	*last = run
	return seq
}

// Confirm implements broker.Sink.
func (s *session) Confirm(seq uint64, _ bool) {
	for s.unroutable.len() > 0 && s.unroutable.items()[0] <= seq {
		returned := s.unroutable.pop()
		s.settlePublishes(returned-1, accepted)
		s.settlePublishes(returned, released)
	}
	s.settlePublishes(seq, accepted)
}

// Nack implements broker.Sink.
func (s *session) Nack(seq uint64, e *broker.Error) {
	reason := refusal(e)
	state := rejected(reason)
	if e.FullQueue != "" && e.Kind == broker.ResourceError {
		info := wire.Map{wire.Symbol("queue"), e.FullQueue, wire.Symbol("reason"), wire.Symbol("maxlen")}
		text := reason.description + ": exceeded maximum length" // clients look for RabbitMQ's words
		detailed := outcome(wire.DescRejected, wire.Composite(wire.DescError, reason.condition, text, info))
		if len(detailed)+wire.MaxControlSize <= s.c.maxFrameOut {
			state = detailed
		}
	}
	s.settlePublishes(seq, state)
}

// Return implements broker.Sink. The message's Confirm follows.
func (s *session) Return(seq uint64, _ *message.Message) { s.unroutable.push(seq) }

// Committed implements broker.Sink. Sessions never start a transaction.
func (s *session) Committed() {}

// settlePublishes sends the outcome of all publishes up to seq that have none yet.
func (s *session) settlePublishes(seq uint64, state wire.Value) {
	for s.confirmed < seq {
		runs, first, last := s.runs.items(), s.confirmed+1, seq
		if len(runs) > 1 {
			if last = min(last, runs[1].seq-1); last < first {
				s.runs.pop()
				continue
			}
		}
		p := wire.Disposition{Receiver: true, Settled: !runs[0].settlesSecond, State: state, First: runs[0].deliveryID(first)}
		last = min(last, first+uint64(^p.First)) // clients mishandle a range that wraps around
		p.Last, s.confirmed = runs[0].deliveryID(last), last
		s.writeDisposition(&p)
	}
}
