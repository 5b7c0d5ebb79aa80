package forecast

import (
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/queue"
)

// If the dead letters of one step reach a queue over several paths, disk reads decide their order.
// The order decides how many messages of different sizes a byte limit keeps.

// arrivalOrder records the paths into a queue.
type arrivalOrder struct {
	offered int    // messages, including those that the queue refuses
	largest int    // body among them, in bytes
	feeder  *Queue // of the latest one; nil for a transfer
	step    int    // Forecast.step at that time
	unknown bool
}

// noteArrival records a message that reaches the queue. feeder is nil if a transfer adds it.
func (p *Queue) noteArrival(feeder *Queue, size int) {
	o := &p.arrivals
	merges := o.offered > 0 && o.step == p.f.step && o.feeder != feeder
	o.unknown = o.unknown || merges || feeder != nil && feeder.arrivals.unknown
	o.feeder, o.step = feeder, p.f.step
	o.offered++
	o.largest = max(o.largest, size)
}

// assumeWorstOrder adds the loss for the case that the largest arrivals fill the byte limit.
func (p *Queue) assumeWorstOrder() {
	cfg, o := &p.settings.Config, &p.arrivals
	if !o.unknown || o.largest == 0 || cfg.MaxBytes == queue.None || !p.Bounded() || p.f.Guarded() {
		return
	}
	kept, room := p.growth, p.growthBytes
	if cfg.Overflow == queue.DropHead {
		if p.Lost[inventory.Ready] == 0 && !p.feedsBounded { // its excess is safe in any order
			return
		}
		kept += p.q.Contents().Messages[inventory.Ready]
		room = cfg.MaxBytes
	}
	further := kept - int(room/int64(o.largest))
	if kept >= o.offered || further <= 0 {
		return
	}
	p.Lost[inventory.Ready] += further
	p.Note("The loss can be smaller, because it depends on the order in which messages arrive over several paths.")
}
