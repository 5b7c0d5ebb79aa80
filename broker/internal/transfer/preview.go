package transfer

import (
	"cmp"
	"runtime"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/queue"
)

// Preview sets Result as Run would, and returns the effects on all queues. It calls accepted for each
// message that would succeed, whose Msg may be nil. Errors: those of browse.Select.
func (x *Transfer) Preview(accepted func(m *browse.Browsed, to []Queue)) (*forecast.Forecast, *base.Error) {
	p := &previewer{Transfer: x, forecast: x.newForecast(), accepted: accepted}
	if e := x.selectWith(p); e != nil {
		return nil, e
	}
	p.describeSource()
	return p.forecast, nil
}

// previewer is the browse.Executor of Preview.
type previewer struct {
	*Transfer
	forecast *forecast.Forecast
	accepted func(*browse.Browsed, []Queue)
	selected inventory.Inventory
}

// Execute implements browse.Executor. Add has done the work.
func (x *previewer) Execute() *base.Error {
	runtime.Gosched() // as in batcher.Execute
	return nil
}

// NeedsBodies implements browse.Executor. A preview needs them for the origin, the priority, the
// delivery mode, the due time, the size in a stream or a dead letter's route.
func (x *previewer) NeedsBodies() bool {
	if !x.Transfer.NeedsBodies() {
		return false
	}
	if x.Request.Deed == browse.Replay || x.Guard.mode == AllowDrops || x.limitsLater() {
		return true
	}
	to := x.To[0]
	return to.IsStream() || x.Guard.mode == StopAtLoss && forecast.DeadLettersExcess(to) || forecast.LosesPersistence(x.From, to)
}

// limitsLater reports whether the destination's length limit can meet a message after the transfer.
func (x *previewer) limitsLater() bool {
	if !x.KeepsDelays {
		return false
	}
	to := x.To[0]
	s := to.Settings()
	return !to.IsStream() && forecast.Bounded(to, s) && s.Config.Overflow == queue.DropHead
}

// Add implements browse.Executor.
func (x *previewer) Add(m *browse.Browsed) {
	f := x.forecast
	needsBody := x.NeedsBodies()
	it, _, e := x.pick(m, needsBody, f.Keys)
	if e != nil {
		x.fail(e)
		return
	}
	futures := x.futuresOf(f, it.To)
	if f.Guarded() && needsBody && f.AddWithoutLoss(m.Msg, it.Place, futures) {
		x.count(m, it.To, futures)
		return
	}
	for i, p := range futures {
		if p.Bounded() {
			e = cmp.Or(e, x.Guard.admit(it.To[i], room{fits: p.HasRoom(m.Size), displaced: p.Displaces(1, m.Size)}))
		}
	}
	if e != nil {
		x.fail(e)
		return
	}
	x.count(m, it.To, futures)
	for _, p := range futures {
		switch {
		case x.Guard.mode == AllowDrops:
			x.countDrops(p.AddWithDrops(m.Msg, it.Place))
		case needsBody && x.limitsLater() && m.Msg.Delay > x.Now():
			p.AddDelayed(m.Size)
		default:
			p.Add(m.Size)
		}
	}
}

// count records a message that the destinations accept.
func (x *previewer) count(m *browse.Browsed, to []Queue, futures []*forecast.Queue) {
	x.accepted(m, to)
	x.Result.Done++
	x.selected[browse.StateOf(m)]++
	expires := m.Expiry != 0 && (m.Msg == nil || m.Msg.Expiration >= 0)
	for _, p := range futures {
		p.Inspect(x.From, m.Msg, expires)
	}
}

func (x *previewer) describeSource() {
	source, stage := x.forecast.Of(x.From), x.Request.From.Stage
	if x.Request.Held {
		x.selected = inventory.Inventory{inventory.Held: x.Result.Done}
	}
	if x.Request.Deed == browse.Delete {
		source.Lost.Add(x.selected)
	} else if x.Request.Deed != browse.Copy {
		source.Note("It passes on %s.", inventory.Messages(x.Result.Done))
	}
	if others := browse.Others(x.From.Contents().Messages, stage); others.Total() > 0 {
		source.Note("The action skips its messages that are not %s (%s).", stage, others)
	}
}
