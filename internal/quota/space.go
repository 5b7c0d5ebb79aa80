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
	// A queue is short while it has at most this fraction of the limit.
	shortShare = 20
)

// A client may publish until all clients together have used its number of quarters of the reserve.
// Clients that are less likely to free space stop first.
const (
	unprovenQuarters = 1
	workerQuarters   = 2
	inFlightQuarters = 3
	allQuarters      = 4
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

	working  atomic.Int64 // its objects that have unacknowledged messages
	loggedAt int64        // monotonic.Nanos; guarded by owner.mu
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

func (s *Space) hasReserve(quarters int32) bool {
	return s.drawn.Load() < Reserve(s.limit.Load())/allQuarters*int64(quarters)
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
	}
}

// Meter adds the size of one object to the spaces that cover it. Calls that set the size must not
// overlap. A nil Meter stands for an object without a limit, and only the queries accept it.
type Meter struct {
	space *Space // has the longest prefix
	bytes int64

	working  bool
	ifShort  int32        // quarters while it is short; 0 for a stream
	quarters atomic.Int32 // see Quarters
}

// SetConsumers records whether a queue has consumers and unacknowledged messages. Set must follow.
func (m *Meter) SetConsumers(consumed, working bool) {
	m.ifShort = unprovenQuarters
	if consumed {
		m.ifShort = workerQuarters
	}
	if working == m.working {
		return
	}
	m.working = working
	change := int64(-1)
	if working {
		change = 1
	}
	for s := m.space; s != nil; s = s.parent {
		s.working.Add(change)
	}
}

// Set records the object's size. Growth in a full space draws on the reserve. Set must also follow a
// delivery, which can entitle a waiting client to the reserve.
func (m *Meter) Set(bytes int64) { m.add(bytes-m.bytes, bytes-m.bytes) }

// SetAdmitted is Set for messages that were admitted below the limit, and thus spare the reserve.
func (m *Meter) SetAdmitted(bytes int64) { m.add(bytes-m.bytes, min(bytes-m.bytes, 0)) }

// Draw counts bytes against the reserve that SetAdmitted has spared. Any goroutine may call it.
func (m *Meter) Draw(bytes int64) { m.space.update(0, bytes) }

func (m *Meter) add(change, drawn int64) {
	m.bytes += change
	var quarters int32
	if m.bytes <= m.space.limit.Load()/shortShare {
		quarters = m.ifShort
	}
	if quarters != m.quarters.Load() {
		m.quarters.Store(quarters)
	}
	if change != 0 || m.space.owner.wantsReview.Load() {
		m.space.update(change, drawn)
	}
}

func (s *Space) update(change, drawn int64) {
	o := s.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	for ; s != nil; s = s.parent {
		s.add(change, drawn)
	}
	o.scheduleReview()
}

// Quarters returns how much of the reserve a publisher that does not consume may use for the object. A
// worker's results go to a short queue, whereas a flood goes to the backlog.
func (m *Meter) Quarters() int32 {
	if m == nil {
		return workerQuarters
	}
	return m.quarters.Load()
}

// Full returns a full space that covers the object, or nil.
func (m *Meter) Full() *Space { return m.FullWithout(nil) }

// FullWithout is Full for the spaces that do not also cover source. Only those grow by a move.
func (m *Meter) FullWithout(source *Meter) *Space {
	for s := m.first(); s != nil; s = s.parent {
		if s.Full() && !source.within(s) {
			return s
		}
	}
	return nil
}

func (m *Meter) within(space *Space) bool {
	for s := m.first(); s != nil; s = s.parent {
		if s == space {
			return true
		}
	}
	return false
}

func (m *Meter) first() *Space {
	if m == nil {
		return nil
	}
	return m.space
}
