package quota

import (
	"math"
	"sync/atomic"
)

// Meter adds the size of one object to the spaces that cover it. Calls that set the size must not
// overlap. A nil Meter stands for an object without a limit, and only the queries accept it.
type Meter struct {
	space *Space // has the longest prefix
	bytes atomic.Int64
	dead  atomic.Int64 // the part of bytes that waits to be dead-lettered

	abandoned abandoned

	isStream bool // immutable once the meter is shared
	working  bool
}

// MarkStream must precede all other calls for a stream.
func (m *Meter) MarkStream() { m.isStream = true }

// SetQueue records whether consumers are working on a queue, and the size of its dead letters. Set
// must follow.
func (m *Meter) SetQueue(working bool, dead int64) {
	if dead != m.dead.Load() {
		m.dead.Store(dead)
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
func (m *Meter) Set(bytes int64) {
	change := bytes - m.bytes.Load()
	m.add(change, change)
}

// SetAdmitted is Set for messages that were admitted below the limit, and thus spare the reserve.
func (m *Meter) SetAdmitted(bytes int64) {
	change := bytes - m.bytes.Load()
	m.add(change, min(change, 0))
}

// Draw counts bytes against the reserve that SetAdmitted has spared. Any goroutine may call it.
func (m *Meter) Draw(bytes int64) { m.space.update(0, bytes) }

func (m *Meter) add(change, drawn int64) {
	if change != 0 {
		m.bytes.Add(change)
	}
	if change != 0 || m.space.owner.wantsReview.Load() {
		m.space.update(change, drawn)
	}
}

// Backlog returns the bytes that wait in the object. A stream has the maximum, because reading it
// frees nothing.
func (m *Meter) Backlog() int64 {
	switch {
	case m == nil:
		return 0
	case m.isStream:
		return math.MaxInt64
	}
	return m.bytes.Load()
}

// Full returns a full space that covers the object, or nil.
func (m *Meter) Full() *Space {
	for s := m.first(); s != nil; s = s.parent {
		if s.Full() {
			return s
		}
	}
	return nil
}

// Within reports whether a space covers the object.
func (m *Meter) Within(space *Space) bool {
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
