package transfer

import (
	"fmt"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// fakeQueue has a real state machine. All its messages have a body of one byte.
type fakeQueue struct {
	forecast.Source // the methods that no test reaches

	name     string
	settings catalog.Effective
	state    queue.Queue
	deadTo   *fakeQueue
	log      *fakeLog // makes it a stream with a size limit
	locked   bool
}

func newMessage() *message.Message {
	return message.New(message.Attributes{Expiration: -1}, nil, nil, nil, 1)
}

// newQueue returns a queue with n messages, whose sequence numbers start at 1.
func newQueue(name string, n int, options ...func(*fakeQueue)) *fakeQueue {
	q := &fakeQueue{name: name}
	q.settings.Config = queue.Plain
	for _, option := range options {
		option(q)
	}
	q.state.Init(q.settings.Config)
	for i := range uint64(n) {
		q.state.Restore(queue.Entry{Seq: i + 1, Pos: i + 1, Journaled: true, Size: 1})
	}
	q.state.Restored()
	return q
}

func maxLength(n int64) func(*fakeQueue) {
	return func(q *fakeQueue) { q.settings.Config.MaxLength = n }
}
func rejecting(q *fakeQueue) { q.settings.Config.Overflow = queue.RejectPublish }
func zeroTTL(q *fakeQueue)   { q.settings.Config.MessageTTL = 0 }

// deadLettersTo gives a queue a dead-letter exchange, which has no binding if target is nil.
func deadLettersTo(target *fakeQueue) func(*fakeQueue) {
	return func(q *fakeQueue) {
		q.settings.DeadLetterExchange = new("dlx")
		q.deadTo = target
	}
}

func (q *fakeQueue) Object() inventory.Object {
	if q.IsStream() {
		return inventory.Object{Kind: inventory.Stream, VHost: "/", Name: q.name}
	}
	return inventory.Object{Kind: inventory.Queue, VHost: "/", Name: q.name}
}

func (q *fakeQueue) Durable() bool                          { return true }
func (q *fakeQueue) AutoDelete() bool                       { return false }
func (q *fakeQueue) Settings() *catalog.Effective           { return &q.settings }
func (q *fakeQueue) IsStream() bool                         { return q.log != nil }
func (q *fakeQueue) IsLimitedStream() bool                  { return q.log != nil }
func (q *fakeQueue) StreamLog() (Log, int64)                { return q.log, q.log.headroom }
func (q *fakeQueue) MessageAt(queue.Place) *message.Message { return newMessage() }
func (q *fakeQueue) UnlockState()                           { q.locked = false }

func (q *fakeQueue) LockState() *queue.Queue {
	if q.locked {
		panic("queue " + q.name + " is locked twice")
	}
	q.locked = true
	return &q.state
}

func (q *fakeQueue) Contents() inventory.Contents {
	return inventory.Contents{Messages: q.state.Inventory()}
}

func (q *fakeQueue) RouteDeadLetter(*message.Message, queue.Reason, *catalog.Effective, int64, dedup.Trial) (forecast.Route, error) {
	route := forecast.Route{Letter: newMessage}
	if q.deadTo != nil {
		route.Targets = []forecast.Source{q.deadTo}
	}
	return route, nil
}

// add returns the number of messages that leave for the new one.
func (q *fakeQueue) add() (dropped int) {
	if q.IsStream() {
		return 0
	}
	var effects queue.Effects
	m := newMessage()
	defer m.Release() // no test reads it from the state machine
	q.state.Publish(m, false, 1, &effects)
	for range effects.Dead {
		if q.deadTo != nil {
			q.deadTo.add()
		}
	}
	return len(effects.Dead)
}

type fakeLog struct{ headroom int64 }

func (*fakeLog) Stats() stream.Stats  { return stream.Stats{} }
func (*fakeLog) Gaps() *stream.Gaps   { return nil }
func (*fakeLog) AppendedBytes() int64 { return 0 }
func (l *fakeLog) Headroom() int64    { return l.headroom }

func (*fakeLog) SegmentSizes() (header, data int64) { return 1, 1 << 30 }

// fakeBroker is the Source, the Target and the browse.Source of a transfer.
type fakeBroker struct {
	browse.Source // the methods that no test reaches

	from   *fakeQueue
	routed []Queue // the destinations of a replay
	calls  []string

	// These inject faults.
	diskRoom   int // in messages; 0 is unlimited
	unreadable uint64
	consumed   uint64 // a consumer takes this message after its selection
	quota      *base.Error
	space      *base.Error
	late       forecast.Source
}

var errDiskFull = base.Errorf(base.ResourceError, "disk full")

// transfer has no destination if to is nil.
func (b *fakeBroker) transfer(deed browse.Action, mode Mode, to *fakeQueue) *Transfer {
	request := &browse.Transfer{Deed: deed}
	request.From = browse.Before(browse.StageReady)
	x := &Transfer{
		Request: request, Result: new(browse.Transferred), Guard: NewGuard(mode, FromQueue, request.From),
		Now: func() int64 { return 1 }, From: b.from, Browser: &browse.Browser{Source: b}, Source: b, Target: b,
	}
	if to != nil {
		x.To = []Queue{to}
	}
	return x
}

func (b *fakeBroker) record(call string, n int) { b.calls = append(b.calls, fmt.Sprint(call, n)) }
func (b *fakeBroker) history() string           { return strings.Join(b.calls, " ") }

func (b *fakeBroker) Inspect(f func(*queue.Queue))        { f(&b.from.state) }
func (b *fakeBroker) LogUnreadable(uint64, uint64, error) {}

func (b *fakeBroker) Load(pos uint64) (*message.Message, error) {
	if pos == b.unreadable {
		return nil, fmt.Errorf("record %d is damaged", pos)
	}
	return newMessage(), nil
}

// Properties makes every message a dead letter.
func (b *fakeBroker) Properties(*message.Message) (p table.Properties, _ error) {
	var death table.Table
	death.Set("queue", table.StringValue("origin"))
	death.Set("exchange", table.StringValue("events"))
	death.Set("routing-keys", table.Value{Kind: table.Array, List: []table.Value{table.StringValue("key")}})
	p.Headers.Set("x-death", table.Value{Kind: table.Array, List: []table.Value{{Kind: table.Nested, Table: death}}})
	return p, nil
}

func (b *fakeBroker) Allow(*message.Message, *browse.Origin, []Queue) *base.Error { return nil }
func (b *fakeBroker) CheckQuota(*browse.Browsed, []Queue) *base.Error             { return b.quota }
func (b *fakeBroker) AwaitSpace([]Item) *base.Error                               { return b.space }
func (b *fakeBroker) BatchBytes() int64                                           { return 1 << 20 }
func (b *fakeBroker) Behind() bool                                                { return false }

func (b *fakeBroker) Copy(m *message.Message, o *browse.Origin) *message.Message { return CopyOf(m, o) }

func (b *fakeBroker) Route(*browse.Origin, dedup.Trial) ([]Queue, dedup.Claims, *base.Error) {
	return b.routed, dedup.Claims{}, nil
}

func (b *fakeBroker) Take(run []Item, put func([]Item) []Refusal) {
	var present []Item
	for _, it := range run {
		if it.Seq == b.consumed {
			it.Copy.Release()
		} else {
			present = append(present, it)
		}
	}
	var accepted []queue.Place
	for i, r := range put(present) {
		if r.Err == nil {
			accepted = append(accepted, present[i].Place)
		}
	}
	b.from.state.Withdraw(accepted, new([]queue.Entry))
	b.record("remove", len(accepted))
}

func (b *fakeBroker) Begin(batch []Item) (int, *base.Error) {
	b.record("begin", len(batch))
	if b.diskRoom > 0 && b.diskRoom < len(batch) {
		return b.diskRoom, errDiskFull
	}
	return len(batch), nil
}

func (b *fakeBroker) Put(run []Item, admit Admission) (refusals []Refusal, dropped int) {
	b.record("put", len(run))
	refusals = make([]Refusal, len(run))
	for i, it := range run {
		for _, q := range it.To {
			if admit(q, q.LockState(), it.Copy) {
				dropped += q.(*fakeQueue).add()
			} else {
				refusals[i] = Refusal{Err: base.Errorf(base.ResourceError, "%s is full", nameOf(q)), By: q}
			}
			q.UnlockState()
		}
	}
	release(run)
	return refusals, dropped
}

func (b *fakeBroker) End() int {
	b.calls = append(b.calls, "end")
	return 0
}

func (b *fakeBroker) Sync() *base.Error {
	b.calls = append(b.calls, "sync")
	return nil
}

func (b *fakeBroker) AwaitDeadLetters([]forecast.Source, time.Time) forecast.Source { return b.late }
