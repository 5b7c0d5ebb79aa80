package broker

import (
	"errors"
	"sync"
	"sync/atomic"
)

// hubCounts asks the hubs of protocols for numbers that only they know. No lock is held for a call.
type hubCounts struct {
	retained atomic.Pointer[func(vhost string) int]
	members  atomic.Pointer[func(stream *Queue) int]
	loaders  sync.Map // see LoadRestoredWith
}

// CountRetainedWith sets the function that counts the retained MQTT messages of a vhost.
func (b *Broker) CountRetainedWith(count func(vhost string) int) { b.hubs.retained.Store(&count) }

// CountGroupMembersWith sets the function that counts the Kafka consumers to which a stream is assigned.
func (b *Broker) CountGroupMembersWith(count func(stream *Queue) int) { b.hubs.members.Store(&count) }

// LoadRestoredWith sets the function with which a protocol loads the State of a vhost that has returned
// from the trash. The vhost admits clients afterwards. It is internal to FireMQ.
func (b *Broker) LoadRestoredWith(protocol string, load func(vhost string, s State) error) {
	b.hubs.loaders.Store(protocol, load)
}

func (h *hubCounts) loadRestored(vhost string, s State) (err error) {
	for _, load := range h.loaders.Range {
		err = errors.Join(err, load.(func(string, State) error)(vhost, s))
	}
	return err
}

func (h *hubCounts) retainedMessages(vhost string) int {
	if count := h.retained.Load(); count != nil {
		return (*count)(vhost)
	}
	return 0
}

func (h *hubCounts) groupMembers(q *Queue) int {
	if count := h.members.Load(); count != nil && q.IsStream() {
		return (*count)(q)
	}
	return 0
}
