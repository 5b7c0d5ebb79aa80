package forecast

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Departure is what closing some connections takes from one queue, and returns to it.
type Departure struct {
	Consumers int
	Owned     bool // the queue is exclusive to one of the connections

	// Close sets these. They omit expired deliveries, which leave whenever their consumer does.
	Deletes  bool // the queue
	Contents int  // messages of the deleted queue
	Removed  int  // messages that the requeue removes from the queue
	Lost     int  // messages that any queue loses in consequence

	q        Source
	cfg      *queue.Config
	noExpiry bool

	channels   []any
	deliveries []delivery // omits those that cannot leave the queue
	fates      [fates]int
	bytes      int64 // of the deliveries that return
	stale      int   // expired deliveries that return, and take room until they reach the head
	staleBytes int64
	expiring   int  // deliveries that return with a TTL
	excess     int  // messages that leave the queue for them
	unused     bool // no consumer remains
}

// delivery is an unacknowledged message, without a reference to it.
type delivery struct {
	tag, rank uint64
	channel   int32 // an index of Departure.channels, which keeps pointers out of a long list
	size      uint32
	priority  uint8
	fate      fate
	stale     bool // see Departure.stale
}

// fate is what a requeue does with a delivery, before the length limits apply.
type fate uint8

const (
	returns fate = iota
	exceedsDeliveryLimit
	hasExpired
	fates
)

// NewDeparture returns an empty departure. It takes no lock, and neither does Requeue.
func NewDeparture(q Source, expiryDisabled bool) *Departure {
	return &Departure{q: q, cfg: &q.Settings().Config, noExpiry: expiryDisabled}
}

// Requeue adds a delivery. The calls must have the order of the real requeues. channel and tag are
// the arguments of Source.Delivered.
func (d *Departure) Requeue(e *queue.Entry, channel any, tag uint64, now int64) (expired bool) {
	expires := e.Expiry != 0 && !d.noExpiry
	atLimit := d.cfg.DeliveryLimit != queue.None && int64(e.Deliveries) >= d.cfg.DeliveryLimit
	fate, stale := returns, false
	switch {
	case expires && e.Expiry <= now:
		fate, stale = hasExpired, !atLimit
		if stale {
			d.stale++
			d.staleBytes += int64(e.Size)
		}
	case atLimit:
		fate = exceedsDeliveryLimit
	default:
		d.bytes += int64(e.Size)
		if expires {
			d.expiring++
		}
	}
	d.fates[fate]++
	if fate != returns || d.cfg.Bounded() {
		d.record(e, channel, tag, fate, stale)
	}
	return fate == hasExpired
}

func (d *Departure) record(e *queue.Entry, channel any, tag uint64, fate fate, stale bool) {
	if len(d.channels) == 0 || d.channels[len(d.channels)-1] != channel {
		d.channels = append(d.channels, channel)
	}
	if len(d.deliveries) == cap(d.deliveries) { // append would copy a long list much more often
		d.deliveries = slices.Grow(d.deliveries, len(d.deliveries))
	}
	place := e.Place(false)
	if d.cfg.Quorum && !d.cfg.Grouped { // such a queue keeps deliveries in the order of their return
		place.Key = uint64(len(d.deliveries) + 1)
	}
	d.deliveries = append(d.deliveries, delivery{tag, place.Key, int32(len(d.channels) - 1), e.Size, place.Priority, fate, stale})
}

// find requires that eachDelivery has sorted the deliveries.
func (d *Departure) find(at queue.Place) (i int, found bool) {
	return slices.BinarySearchFunc(d.deliveries, at.Key, func(x delivery, rank uint64) int { return cmp.Compare(x.rank, rank) })
}

// MessageAt implements origin.
func (d *Departure) MessageAt(at queue.Place) *message.Message {
	i, found := d.find(at)
	if !found {
		return nil
	}
	return d.q.Delivered(d.channels[d.deliveries[i].channel], d.deliveries[i].tag)
}

// Closing is the result of Close.
type Closing struct {
	Effects []inventory.Effect
	Expired int // the part of their loss that is due to expired deliveries
}

// Close forecasts the close of connections, with the bounds of sampling.go.
func Close(now int64, departures []*Departure) Closing {
	f := New(now)
	f.copiesHeads = true
	c := f.close(departures)
	if slices.ContainsFunc(f.order, (*Queue).exceedsCopy) {
		return New(now).close(departures)
	}
	return c
}

func (f *Forecast) close(departures []*Departure) (c Closing) {
	f.samples, f.deleted = map[uint16]sample{}, map[Source]bool{}
	// All deliveries take their room first, which is the worst order for a queue that rejects.
	var requeued []*Queue
	for _, d := range departures {
		exists := d.inspect()
		switch {
		case d.Deletes:
			e := d.q.Contents().Deletion()
			expired := min(d.fates[hasExpired], e.Lost.Total())
			d.Contents = e.Lost.Total() - expired
			c.Expired += expired
			c.Effects = append(c.Effects, e)
			f.deleted[d.q] = true
		case exists && (d.fates != [fates]int{} || d.unused):
			p := f.Of(d.q)
			p.expectDeliveries(d)
			requeued = append(requeued, p)
		}
	}
	var last *Departure
	for _, p := range requeued {
		d, before := p.departure, f.dropped
		d.excess, d.Lost = 0, 0
		p.applyRequeue()
		if d.Removed > 0 {
			d.Lost = f.dropped - before
			last = d
		}
	}
	avoidable := f.dropped
	for _, p := range requeued {
		p.discardDeliveries(hasExpired, queue.Expired)
		p.noteRequeue()
	}
	c.Expired += f.dropped - avoidable
	further := -f.dropped
	f.Report(func(e inventory.Effect) {
		further += e.Lost.Total()
		if len(e.Notes)+e.Lost.Total() > 0 {
			c.Effects = append(c.Effects, e)
		}
	})
	// The further loss of cycles and merging paths has no single cause, so any departure can carry it.
	if last != nil {
		last.Lost = max(last.Lost+further, 0)
	} else {
		c.Expired += further
	}
	return c
}

// inspect sets Deletes and unused.
func (d *Departure) inspect() (exists bool) {
	d.q.LockState()
	defer d.q.UnlockState()
	exists = !d.q.Deleted()
	d.unused = d.Consumers > 0 && d.Consumers >= d.q.Consumers()
	d.Deletes = exists && (d.Owned || d.unused && d.q.AutoDelete())
	return exists
}

func (p *Queue) expectDeliveries(d *Departure) {
	p.departure = d
	p.growth += d.fates[returns]
	p.growthBytes += d.bytes
}

// applyRequeue removes the messages above the delivery limit and the length limits.
func (p *Queue) applyRequeue() {
	d := p.departure
	p.discardDeliveries(exceedsDeliveryLimit, queue.DeliveryLimit)
	if d.fates[returns]+d.stale > 0 && p.overflows() {
		p.startTrial()
		p.forwardAllIfUnordered()
	}
	d.Removed = d.fates[exceedsDeliveryLimit] + d.excess
}

// overflows reports whether the queue drops messages for its growth.
func (p *Queue) overflows() bool {
	sm := p.q.LockState()
	defer p.q.UnlockState()
	cfg, d := &p.settings.Config, p.departure
	return cfg.Overflow == queue.DropHead && !sm.HasRoom(cfg, p.growth+d.stale, p.growthBytes+d.staleBytes)
}

// eachDelivery passes the selected deliveries to visit.
func (p *Queue) eachDelivery(selects func(delivery) bool, visit func(source queue.Source, size int)) {
	d := p.departure
	if d == nil || !slices.ContainsFunc(d.deliveries, selects) {
		return
	}
	slices.SortFunc(d.deliveries, func(a, b delivery) int { return cmp.Compare(a.rank, b.rank) })
	id := p.f.intern(lineage{root: d})
	for _, x := range d.deliveries {
		if selects(x) {
			visit(queue.Source{Lineage: id, Place: queue.Place{Priority: x.priority, Key: x.rank}}, int(x.size))
		}
	}
}

// returnDeliveries adds the requeued messages to a new trial, which is about to get cfg.
func (p *Queue) returnDeliveries(cfg queue.Config) {
	// Deliveries that wait for a retry take room, but only ready messages can leave for them.
	if d := p.departure; d != nil && p.settings.Retry.Delay(true, 1, 1, 0) > 0 {
		lowerLimits(&cfg, d.fates[returns]+d.stale, d.bytes+d.staleBytes)
		p.trial.Reconfigure(cfg, p.remove)
	}
	takesRoom := func(x delivery) bool { return x.fate == returns || x.stale }
	p.eachDelivery(takesRoom, func(source queue.Source, size int) { p.trial.Publish(nil, size, source, nil) })
}

// withoutStale omits expired deliveries from removed messages, because Close counts them by itself.
func (p *Queue) withoutStale(batch []queue.Dead) []queue.Dead {
	d := p.departure
	if d == nil || d.stale == 0 {
		return batch
	}
	return slices.DeleteFunc(batch, func(dead queue.Dead) bool {
		i, found := d.find(p.trial.SourceOf(&dead.Entry, 0).Place)
		return dead.Entry.Redelivered && found && d.deliveries[i].stale
	})
}

func (p *Queue) discardDeliveries(fate fate, reason queue.Reason) {
	p.eachDelivery(func(x delivery) bool { return x.fate == fate }, func(source queue.Source, size int) {
		p.unacked++
		p.discard(source, size, reason)
	})
}

func (p *Queue) noteRequeue() {
	d := p.departure
	dying := d.fates[exceedsDeliveryLimit] + d.fates[hasExpired]
	note := func(n int, format string) {
		if n > 0 {
			p.Note(format, inventory.Messages(n))
		}
	}
	note(dying+d.fates[returns], "The close requeues %s.")
	note(d.excess, "That exceeds its length limit by %s.")
	note(dying, "The TTL or the delivery limit removes %s.")
	p.Warn(min(d.expiring, d.fates[returns]+dying-p.unacked), "Up to %s can then expire.")
	if d.unused && d.cfg.Expires != queue.None {
		p.Warn(p.q.Contents().Messages.Total()-dying-d.excess, "It expires with %s unless a client uses it again.")
	}
}
