package mqtt

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// flight is a QoS 1 or 2 message that the client has not fully acknowledged.
type flight struct {
	awaits byte // the type of the packet that the client sends next; 0 for a free slot
	sent   bool // on this connection, so it counts towards the Receive Maximum
	stored bool // the session holds the message; otherwise a queue does, if tag is not 0

	tag, seq uint64 // the delivery, and the message's number in the session's queue
	order    uint64 // in which stored messages are resent
	record   broker.RecordID
	message  *storedMessage // instead of a record, in a broker without a journal
}

func ackFor(qos byte) byte {
	if qos == 1 {
		return wire.TypePuback
	}
	return wire.TypePubrec
}

// flights assigns packet identifiers, each the index of its slot plus 1.
type flights struct {
	slots      []flight
	used, sent int
	next       int // where the search for a free slot starts
	order      uint64
	previous   map[uint64]uint16 // by seq: identifiers of messages that went back to the queue
}

// get returns nil for an identifier that is not in use.
func (f *flights) get(id uint16) *flight {
	if int(id) > len(f.slots) || f.slots[id-1].awaits == 0 {
		return nil
	}
	return &f.slots[id-1]
}

// add assigns an identifier. The prefetch keeps their number within 16 bits.
func (f *flights) add(m flight) uint16 {
	if id := f.previous[m.seq]; id != 0 {
		delete(f.previous, m.seq)
		f.next = int(id) - 1
	}
	if f.used == len(f.slots) {
		f.next, f.slots = len(f.slots), append(f.slots, flight{})
	}
	for f.next %= len(f.slots); f.slots[f.next].awaits != 0; {
		f.next = (f.next + 1) % len(f.slots)
	}
	f.order++
	m.sent, m.order = true, f.order
	f.slots[f.next] = m
	f.next, f.used, f.sent = f.next+1, f.used+1, f.sent+1
	return uint16(f.next)
}

func (f *flights) restore(id uint16, m flight) {
	for len(f.slots) < int(id) {
		f.slots = append(f.slots, flight{})
	}
	f.order++
	m.order = f.order
	f.slots[id-1] = m
	f.used++
}

func (f *flights) markSent(m *flight) {
	if !m.sent {
		m.sent = true
		f.sent++
	}
}

func (f *flights) remove(m *flight) {
	if f.used--; m.sent {
		f.sent--
	}
	*m = flight{}
}

// disconnect frees the identifiers of the messages that went back to their queues.
func (f *flights) disconnect() {
	previous := map[uint64]uint16{}
	for i := range f.slots {
		if m := &f.slots[i]; m.awaits != 0 && !m.stored {
			previous[m.seq] = uint16(i + 1)
			f.remove(m)
		}
		f.slots[i].sent = false
	}
	delete(previous, 0)
	if f.sent, f.previous = 0, previous; f.used+len(previous) == 0 {
		*f = flights{}
	}
}

// ordered returns the identifiers in use, oldest first.
func (f *flights) ordered() (ids []uint16) {
	for i := range f.slots {
		if f.slots[i].awaits != 0 {
			ids = append(ids, uint16(i+1))
		}
	}
	slices.SortFunc(ids, func(a, b uint16) int { return cmp.Compare(f.get(a).order, f.get(b).order) })
	return ids
}
