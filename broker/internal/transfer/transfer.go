package transfer

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/dedup"
)

// Transfer is one request, after its checks. Call either Run or Preview, once.
type Transfer struct {
	Request *browse.Transfer
	Result  *browse.Transferred
	Guard   *Guard
	Now     func() int64 // Unix ms

	From    forecast.Source // an empty queue stands for the trash
	Browser *browse.Browser // reads Source
	Source  Source
	Target  Target
	To      []Queue // the one destination of a copy or a move

	KeepsDelays bool // a copy has the due time of its original, as in a restore

	futures []*forecast.Queue // reused by futuresOf
	// overQuota stops the selection for a destination. Unlike Guard.stopped, it lets the messages pass
	// that are already in the batch.
	overQuota map[Queue]*base.Error
}

// Stopped implements browse.Executor. A replay continues, because its messages have many destinations.
func (x *Transfer) Stopped() bool {
	return x.Request.Deed != browse.Replay && len(x.Guard.stopped)+len(x.overQuota) > 0
}

// BatchBytes implements browse.Executor.
func (x *Transfer) BatchBytes() int64 { return x.Target.BatchBytes() }

// NeedsBodies implements browse.Executor.
func (x *Transfer) NeedsBodies() bool { return x.Request.Deed != browse.Delete && !x.Stopped() }

func (x *Transfer) selectWith(executor browse.Executor) *base.Error {
	e := x.Browser.Select(x.Request, x.Result, executor)
	x.Guard.saveStreamRoom(&x.Result.Next)
	return e
}

func (x *Transfer) fail(e *base.Error) {
	x.Result.Failed++
	x.Result.Reason = cmp.Or(x.Result.Reason, e)
}

// countDrops ignores drops that the guard has not allowed. Those are forwarded dead letters.
func (x *Transfer) countDrops(n int) {
	if x.Guard.mode == AllowDrops {
		x.Result.Dropped += n
	}
}

// pick finds the destinations of a message, and makes the checks that need no queue's lock. A preview
// passes keys. The origin is nil, except for a replay.
func (x *Transfer) pick(m *browse.Browsed, needsBody bool, keys dedup.Trial) (it Item, origin *browse.Origin, e *base.Error) {
	place, _, _ := browse.Location(m)
	it = Item{Place: place, Seq: m.Seq, To: x.To}
	switch {
	case m.Msg == nil && needsBody:
		return it, nil, base.Errorf(base.InternalError, "message %d cannot be read from disk", m.Seq)
	case x.Request.Deed == browse.Delete:
		return it, nil, nil
	case x.Request.Deed == browse.Replay:
		origin, e = x.route(m, &it, keys)
	}
	if e == nil {
		e = x.Source.Allow(m.Msg, origin, it.To)
	}
	if e == nil {
		e = x.checkDestinations(m, it.To)
	}
	return it, origin, e
}

// route sets the destinations of a dead letter.
func (x *Transfer) route(m *browse.Browsed, it *Item, keys dedup.Trial) (*browse.Origin, *base.Error) {
	origin, e := x.Browser.Origin(m)
	if e != nil {
		return nil, e
	}
	it.To, it.Claims, e = x.Target.Route(&origin, keys)
	return &origin, e
}

func (x *Transfer) checkDestinations(m *browse.Browsed, to []Queue) *base.Error {
	g := x.Guard
	if e := g.stoppedAmong(to); e != nil {
		return e
	}
	if e := x.checkQuota(m, to); e != nil {
		return e
	}
	for _, q := range to {
		if !q.IsStream() {
			continue
		}
		if e := g.admitToStream(q, m.Msg); e != nil {
			return e
		}
	}
	return nil
}

func (x *Transfer) checkQuota(m *browse.Browsed, to []Queue) *base.Error {
	for _, q := range to {
		if e := x.overQuota[q]; e != nil {
			return e
		}
	}
	e := x.Source.CheckQuota(m, to)
	if e != nil && len(to) == 1 { // of several destinations, each may have room for a message of its own
		if x.overQuota == nil {
			x.overQuota = map[Queue]*base.Error{}
		}
		x.overQuota[to[0]] = e
	}
	return e
}

func (x *Transfer) newForecast() *forecast.Forecast {
	t := forecast.Transfer{From: x.From, Copy: x.copyAgain}
	if x.Guard.mode == StopAtLoss {
		t.Guard = func(stream forecast.Source) forecast.StreamRoom { return x.Guard.streamRoom(stream.(Queue)) }
	}
	return forecast.NewTransfer(x.Now(), t)
}

// copyAgain copies a message whose origin is no longer at hand. It can return nil.
func (x *Transfer) copyAgain(m *message.Message) *message.Message {
	if x.Request.Deed != browse.Replay {
		return x.Source.Copy(m, nil)
	}
	origin, e := x.Browser.Origin(&browse.Browsed{Msg: m})
	if e != nil {
		return nil
	}
	return x.Source.Copy(m, &origin)
}

// futuresOf returns the futures of a message's destinations. The slice is valid until the next call.
func (x *Transfer) futuresOf(f *forecast.Forecast, to []Queue) []*forecast.Queue {
	x.futures = x.futures[:0]
	for _, q := range to {
		x.futures = append(x.futures, f.Of(q))
	}
	return x.futures
}
