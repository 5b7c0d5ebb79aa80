package forecast

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// A forecast keeps no messages, so that its memory stays small. When a message that it has added to a
// queue dies there, it reads the original again and repeats the steps that the message has taken.

// lineage is a sequence of such steps. Its index in Forecast.lineages fits into a queue.Source.
type lineage struct {
	root   origin // nil unless this is the first step
	parent uint16
	// via has dead-lettered the message. It is nil if the transfer has copied it.
	via    *Queue
	reason queue.Reason
}

// origin has the original messages of a lineage. MessageAt is that of Source.
type origin interface {
	MessageAt(queue.Place) *message.Message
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
	moved := lineage{parent: f.intern(lineage{root: f.transfer.origin})}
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

// letter is a dead letter on its way to its targets.
type letter struct {
	sample
	source   queue.Source
	size     int
	original *message.Message // has a reference; nil if the letter was not read
}

// sample is the part of a letter that depends on its message.
type sample struct {
	route      Route
	attributes message.Attributes
	durable    bool
}

// letterOf routes a message that dies in the queue.
func (p *Queue) letterOf(source queue.Source, size int, reason queue.Reason) (l letter, found bool) {
	f := p.f
	l.source, l.size = source, size
	l.source.Lineage = f.intern(lineage{parent: source.Lineage, via: p, reason: reason})
	if f.samples != nil && f.letterBytes >= maxSampledBytes && !p.needsEveryLetter() {
		l.sample, found = f.samples[l.source.Lineage]
		if len(l.route.Targets) > 0 {
			l.route.Targets = p.reachable()
		}
		if found || l.source.Lineage == 0 {
			return l, found
		}
	}
	m := f.load(source)
	if m == nil && f.latest != nil { // a consumer has taken it, so another message can die in its place
		m = f.latest
		m.Retain(1)
		l.size = len(m.Body())
	}
	if m == nil {
		return l, false
	}
	f.letterBytes += int64(l.size) + letterOverhead
	route, err := p.q.RouteDeadLetter(m, reason, p.settings, f.now, f.Keys)
	if err != nil {
		m.Release()
		return l, false
	}
	route.Targets = slices.DeleteFunc(route.Targets, func(q Source) bool { return f.deleted[q] })
	l.sample, l.original = sample{route, m.Attributes, m.Durable()}, m
	if f.samples != nil && l.source.Lineage != 0 {
		f.samples[l.source.Lineage] = sample{Route{Targets: route.Targets}, l.attributes, l.durable}
	}
	return l, true
}
