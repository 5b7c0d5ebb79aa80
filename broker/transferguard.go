package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
)

// With GuardLosses, a transfer may exceed a destination's limits if the displaced messages reach a
// dead-letter queue. A forecast decides that: once for a whole preview, and before each batch of an
// action. A message without its approval meets the limits in admit, under the destination's lock.

func (x *transfer) guardsLosses() bool {
	return !x.AllowDrops && x.trash == nil && x.c.b.opt.TransferGuard != GuardLimits
}

func (x *transfer) newForecast() *forecast.Forecast {
	t := forecast.Transfer{From: forecastSource{x.from}, Copy: x.copyAgain}
	if x.guardsLosses() {
		t.Guard = func(stream forecast.Source) forecast.StreamRoom { return x.roomIn(stream.(forecastSource).Queue) }
	}
	return forecast.NewTransfer(x.c.b.opt.Now(), t)
}

// copyAgain is copyOf for a message whose origin is no longer at hand. It can return nil.
func (x *transfer) copyAgain(m *message.Message) *message.Message {
	origin, e := x.from.browser().Origin(&Browsed{Msg: m})
	if e != nil && x.Deed == Replay {
		return nil
	}
	return x.copyOf(m, &origin)
}

// futuresOf returns the futures of a message's destinations. The slice is valid until the next call.
func (x *transfer) futuresOf(f *forecast.Forecast, pick *picked) []*forecast.Queue {
	x.futures = x.futures[:0]
	for _, q := range pick.to {
		x.futures = append(x.futures, f.Of(forecastSource{q}))
	}
	return x.futures
}

// approveOverflow sets picked.mayOverflow in the batch. It returns nil if that needed no forecast.
func (x *transfer) approveOverflow() *forecast.Forecast {
	needed := func(p picked) bool { return slices.ContainsFunc(p.to, (*Queue).deadLettersExcess) }
	if !x.guardsLosses() || !slices.ContainsFunc(x.batch, needed) {
		return nil
	}
	f := x.newForecast()
	for i := range x.batch {
		p := &x.batch[i]
		p.mayOverflow = f.ApproveOverflow(p.copy, p.place, x.futuresOf(f, p))
	}
	return f
}

// awaitDeadLetters waits for the batch's dead letters that have to be read from disk, if their targets
// have limits. The next forecast would otherwise assign their room again. f may be nil.
func awaitDeadLetters(f *forecast.Forecast) *Error {
	if f == nil {
		return nil
	}
	var feeders []*Queue
	for _, feeder := range f.FeedersOfBounded() {
		feeders = append(feeders, feeder.(forecastSource).Queue)
	}
	late := finishForwarding(feeders, f.Deadline)
	if late != nil {
		return refuse(ResourceError, "%s has not forwarded its dead letters within %v; repeat the action when it has none in transit",
			queueName(late.name, late.vhost), forecast.Timeout)
	}
	return nil
}
