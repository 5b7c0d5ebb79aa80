package queue

import (
	"cmp"
	"encoding/binary"
	"math"
)

// State is the part of an entry that changes after the publish and must survive a restart.
type State struct {
	Deliveries uint16
	Priority   uint8
	Death      uint8

	// The remaining fields need data format 10.

	Returns   uint16
	Uncounted uint32
	RetryAt   int64 // Unix ms at which the last requeue's delay ends; 0 if it had none

	Lag uint32 // of a delayed message that has joined its group; needs data format 15
}

// State returns the entry's current state.
func (e *Entry) State() State {
	s := State{Deliveries: e.Deliveries, Priority: e.Priority, Death: e.Death, Returns: e.Returns, Uncounted: e.Uncounted}
	if e.Retried {
		s.RetryAt = e.Due
	}
	if e.Group != 0 {
		s.Lag = e.Lag
	}
	return s
}

// Requeues returns how often the entry came back, whether or not a delivery limit counted it.
func (e *Entry) Requeues() int64 { return int64(e.Deliveries) + int64(e.Uncounted) }

// Failures returns the number of failed deliveries.
func (e *Entry) Failures() int64 { return int64(e.Deliveries) - int64(e.Returns) }

// countRequeue raises Requeues also when Deliveries is at its maximum, because Merge orders by it.
func (e *Entry) countRequeue(failed, counted bool) {
	switch {
	case counted && e.Deliveries < math.MaxUint16:
		e.Deliveries++
		if !failed {
			e.Returns++
		}
	case e.Uncounted < math.MaxUint32:
		e.Uncounted++
	}
	if e.Retried {
		e.Due = 0
	}
}

// Interrupted returns the state of a quorum queue's unacked entry after a crash has requeued it.
func (e *Entry) Interrupted() State {
	after := *e
	after.countRequeue(true, true)
	after.Priority, after.Death = levelReturned, 0
	return after.State()
}

// Returned reports whether an entry of a quorum queue was requeued to the head.
func (e *Entry) Returned() bool { return e.Priority == levelReturned }

func (s State) requeues() int64 { return int64(s.Deliveries) + int64(s.Uncounted) }

// Changed reports whether the state differs from that of a newly published message.
func (s State) Changed() bool { return s.requeues() > 0 || s.Death != 0 || s.Lag != 0 }

// Extended reports whether the state needs data format 10.
func (s State) Extended() bool { return s.Returns > 0 || s.Uncounted > 0 || s.RetryAt != 0 }

// Returned reports whether a message of a quorum queue was requeued to the head. After Reclaim, that
// is its only change.
func (s State) Returned() bool { return s.Priority == levelReturned }

// Merge returns the newer of two states of one message. States only advance, so the order in which
// they are merged does not matter.
func (s State) Merge(o State) State {
	level := cmp.Compare(s.Priority, o.Priority) // a nack can send a message to the normal level
	if !s.Changed() {
		level = -level // Reclaim moves a message to the head without counting a delivery
	}
	newer := cmp.Or(
		cmp.Compare(o.Death, s.Death),
		cmp.Compare(o.requeues(), s.requeues()),
		// A delivery logs its Interrupted state in advance. The actual requeue has the same count,
		// and differs from it in one of these ways.
		cmp.Compare(o.Uncounted, s.Uncounted),
		cmp.Compare(o.Returns, s.Returns),
		// A delay replaces none, and an operator's release replaces it with an earlier time.
		cmp.Compare(cmp.Or(s.RetryAt, math.MaxInt64), cmp.Or(o.RetryAt, math.MaxInt64)),
		cmp.Compare(o.Lag, s.Lag),
		level,
	)
	if newer > 0 {
		return o
	}
	return s
}

// Apply merges a recovered state into the entry.
func (e *Entry) Apply(s State) {
	if s != (State{}) {
		s = e.State().Merge(s)
		e.Deliveries, e.Priority, e.Death = s.Deliveries, s.Priority, s.Death
		e.Returns, e.Uncounted = s.Returns, s.Uncounted
		if s.Lag != 0 { // the entry can be a placeholder for a message that replay has yet to find
			e.Group = max(e.Group, NoKey)
		}
		if e.Group != 0 {
			e.Lag = s.Lag
		}
		e.Retried = e.Retried || s.RetryAt != 0
		if e.Retried {
			e.Due = s.RetryAt
		}
	}
	e.Redelivered = e.Redelivered || e.Requeues() > 0
}

// Positions of the fields in a block's extension, which format 10 has added. Bit 0 is Retried.
const (
	gradeShift     = 1
	returnsShift   = 7
	uncountedShift = 23
	extensionBits  = 55

	// groupGrade replaces the Grade in a queue with groups, since format 15. Entry.Group then follows
	// the extension, as 8 little-endian bytes.
	groupGrade = 1<<(returnsShift-gradeShift) - 1
)

// extension is the part of an entry that a block stores only where it changes.
type extension struct{ bits, group uint64 }

func (x extension) appendTo(dst []byte) []byte {
	if x.group == 0 {
		return binary.AppendUvarint(dst, x.bits)
	}
	dst = binary.AppendUvarint(dst, x.bits|groupGrade<<gradeShift)
	return binary.LittleEndian.AppendUint64(dst, x.group)
}

func (r *reader) extension() extension {
	x := extension{bits: r.uvarint()}
	if x.bits>>gradeShift&groupGrade != groupGrade {
		return x
	}
	if len(r.src) >= 8 {
		x.group, r.src = binary.LittleEndian.Uint64(r.src), r.src[8:]
	}
	r.bad = r.bad || x.group == 0
	x.bits &^= groupGrade << gradeShift
	return x
}

func (e *Entry) extension() extension {
	x := uint64(e.Uncounted)<<uncountedShift | uint64(e.Returns)<<returnsShift | uint64(e.Grade)<<gradeShift
	if e.Retried {
		x |= 1
	}
	return extension{x, e.Group}
}

// setExtension reports whether the extension is valid for the entry.
func (e *Entry) setExtension(ext extension) bool {
	x := ext.bits
	e.Group = ext.group
	e.Retried = x&1 == 1
	e.Grade = uint8(x % (1 << returnsShift) >> gradeShift)
	e.Returns = uint16(x >> returnsShift)
	e.Uncounted = uint32(x >> uncountedShift)
	return x>>extensionBits == 0 && e.Grade <= Priorities && e.Returns <= e.Deliveries
}

// Downgrade removes what data formats below 10 cannot store. A waiting retry becomes ready.
func (e *Entry) Downgrade() {
	if e.Retried {
		e.Due = 0
	}
	e.setExtension(extension{})
}
