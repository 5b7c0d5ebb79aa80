package quota

import (
	"fmt"
	"sync/atomic"
)

const (
	// A full space accepts publishes again when this fraction of it is free.
	resumeShare = 50
	// The reserve is this fraction of the limit, and at least minReserve.
	reserveShare = 5
	minReserve   = 2 << 20
	// A short queue has at most this fraction of the limit.
	shortShare = 20
)

// Each kind of writer stops when all writers together have used its number of quarters of the reserve.
// Those that are less likely to free space stop first.
const (
	anyoneQuarters = 1 // publishers to short queues, and see Client.mayFinishInFlight
	growthQuarters = 2 // consumers that do not acknowledge, and the broker's own routing
	sharedQuarters = 3 // loans, and small retained MQTT messages
	allQuarters    = 4 // consumers that acknowledge
)

// Reserve returns the bytes by which consumers that also publish can exceed a limit. Their acks, which
// free space, can wait behind their publishes.
func Reserve(limit int64) int64 { return max(limit/reserveShare, minReserve) }

// Space is a limit on the stored bytes of a vhost, or of the objects whose names have a prefix.
type Space struct {
	owner  *Owner
	prefix string
	parent *Space // has the next shorter prefix; may be nil

	// These change under owner.mu.
	limit, used atomic.Int64
	full        atomic.Bool
	// drawn is the used part of the reserve. Every freed byte refills it, so consumers that store no
	// more than they free continue, however far the space is above its limit.
	drawn atomic.Int64

	retired atomic.Bool // other spaces have replaced it

	working atomic.Int64 // its queues that consumers are working on

	// These are guarded by owner.mu.
	loggedAt int64 // monotonic.Nanos
	progress progress
}

// Name returns the name of the limit.
func (s *Space) Name() string {
	if s.prefix == "" {
		return MaxBytes
	}
	return PrefixBytes + s.prefix
}

// Reason tells a client why it cannot publish.
func (s *Space) Reason() string {
	return fmt.Sprintf("vhost '%s' has reached its limit %s (%d bytes); consume or remove messages, or raise the limit",
		s.owner.name, s.Name(), s.limit.Load())
}

// Full reports whether publishers must wait. s may be nil.
func (s *Space) Full() bool { return s != nil && s.full.Load() }

// room returns the unused bytes in the first quarters of the reserve. It can be negative.
func (s *Space) room(quarters int64) int64 {
	return Reserve(s.limit.Load())/allQuarters*quarters - s.drawn.Load()
}

func (s *Space) hasReserve(quarters int64) bool { return s.room(quarters) > 0 }

// startBytes is what a worker may publish to start, even when the shared room is used up.
func (s *Space) startBytes() int64 { return Reserve(s.limit.Load()) / 256 }

// isShort reports whether a destination is not a backlog. Workers announce themselves and reply
// through such queues. An empty space needs no worker.
func (s *Space) isShort(m *Meter) bool {
	return s.used.Load() > 0 && m.Backlog() <= s.limit.Load()/shortShare
}

// AllowsGrowth reports whether the broker's own routing may add to the space. s may be nil.
func (s *Space) AllowsGrowth() bool { return !s.Full() || s.hasReserve(growthQuarters) }

// AllowsCopy is AllowsGrowth for a message that a subscriber requests. A small one gets more of the
// reserve, because a restart can use up the part for growth, and a worker may need it to start.
func (s *Space) AllowsCopy(bytes int) bool {
	return s.AllowsGrowth() || int64(bytes) <= s.startBytes() && s.hasReserve(sharedQuarters)
}

// add requires owner.mu, like setLimit and setFull.
func (s *Space) add(change, drawn int64) {
	used, limit := s.used.Add(change), s.limit.Load()
	if !s.Full() {
		s.setFull(used >= limit)
		return
	}
	s.drawn.Store(max(s.drawn.Load()+drawn, 0))
	s.setFull(used >= limit-limit/resumeShare)
}

func (s *Space) setLimit(limit int64) {
	if s.limit.Swap(limit) != limit || !s.Full() {
		s.drawn.Store(0)
		s.setFull(s.used.Load() >= limit)
	}
}

func (s *Space) setFull(full bool) {
	full = full && !s.retired.Load()
	if full != s.Full() {
		s.drawn.Store(0)
		s.full.Store(full)
		s.progress = progress{}
		s.owner.loans.forgive(s)
	}
}

// Resume follows the recovery of the owner's objects. The excess over a limit then counts against its
// reserve, because each restart would otherwise allow a further one. It counts at most half, since a
// lowered limit can also be the cause, and workers must be able to start.
func (o *Owner) Resume() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.current().spaces {
		limit := s.limit.Load()
		s.drawn.Store(min(max(s.used.Load()-limit, 0), Reserve(limit)/2))
	}
}

func (s *Space) update(change, drawn int64) {
	o := s.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	var full *Space
	for ; s != nil; s = s.parent {
		s.add(change, drawn)
		if s.Full() {
			full = s
		}
	}
	if full != nil {
		o.loans.note(drawn, Reserve(full.limit.Load())/loanShare)
	}
	o.scheduleReview()
}
