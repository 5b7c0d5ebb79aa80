package forecast

import (
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// A forecast keeps no messages, so that its memory stays small. When a message that it has added to a
// queue dies there, it reads the original again and repeats the steps that the message has taken.

// lineage is a sequence of such steps. Its index in Forecast.lineages fits into a queue.Source.
type lineage struct {
	root   Source // has the original; nil unless this is the first step
	parent uint16
	// via has dead-lettered the message. It is nil if the transfer has copied it.
	via    *Queue
	reason queue.Reason
}

// intern returns the index of a lineage, or 0 if there are too many. That index loads no message.
func (f *Forecast) intern(l lineage) uint16 {
	if f.lineageIDs[l] == 0 && len(f.lineages) < queue.MaxLineages {
		f.lineageIDs[l] = uint16(len(f.lineages))
		f.lineages = append(f.lineages, l)
	}
	return f.lineageIDs[l]
}

// sourceOf returns the reference to a message that a transfer adds.
func (f *Forecast) sourceOf(place queue.Place) queue.Source {
	moved := lineage{parent: f.intern(lineage{root: f.transfer.From})}
	return queue.Source{Lineage: f.intern(moved), Place: place}
}

// load returns a message as it would be after its steps, or nil. The caller gets a reference.
func (f *Forecast) load(s queue.Source) *message.Message {
	l := f.lineages[s.Lineage]
	switch {
	case s.Lineage == 0:
		return nil
	case l.root != nil:
		return l.root.MessageAt(s.Place)
	}
	m := f.load(queue.Source{Lineage: l.parent, Place: s.Place})
	if m == nil {
		return nil
	}
	defer m.Release()
	if l.via == nil {
		return f.transfer.Copy(m)
	}
	route, err := l.via.route(m, l.reason)
	if err != nil {
		return nil
	}
	return route.Letter()
}
