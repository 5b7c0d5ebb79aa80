package quota

import (
	"fmt"
	"sync/atomic"
)

// Open transactions, message groups and consumers cannot be paged. A max-bytes above the memory limit would
// not keep them from raising the memory alarm, so a vhost with that limit has a share of memory for each.

// memoryShares is the number of such shares in the memory limit.
const memoryShares = 8

// memory is the state of one vhost that cannot be paged. It is safe for concurrent use.
type memory struct {
	transactions             transactions
	groups                   atomic.Int64
	consumers, consumerBytes atomic.Int64
}

// MemoryShare returns the bytes that each kind of such state may take, or 0 if there is no bound.
func (o *Owner) MemoryShare(memoryLimit int64) int64 {
	if o.current().whole == nil {
		return 0
	}
	return memoryLimit / memoryShares
}

func (o *Owner) errMemoryShare(what string, share int64, fix string) error {
	return fmt.Errorf("%s of vhost '%s' would exceed their share of memory (%d bytes); %s, or raise limits.memory", what, o.name, share, fix)
}

// AddConsumer counts a consumer that takes size bytes, unless that exceeds a number of consumers or the
// MemoryShare. A negative number is no limit.
func (o *Owner) AddConsumer(size int64, number int, memoryLimit int64) (err error) {
	count, bytes := o.memory.consumers.Add(1), o.memory.consumerBytes.Add(size)
	switch share := o.MemoryShare(memoryLimit); {
	case number >= 0 && count > int64(number):
		err = fmt.Errorf("consumer limit in vhost '%s' (%d) is reached; cancel unused consumers, or raise %s", o.name, number, MaxConsumers)
	case share > 0 && bytes > share:
		err = o.errMemoryShare("the consumers", share, "cancel unused consumers")
	}
	if err != nil {
		o.RemoveConsumer(size)
	}
	return err
}

// RemoveConsumer undoes AddConsumer.
func (o *Owner) RemoveConsumer(size int64) {
	o.memory.consumers.Add(-1)
	o.memory.consumerBytes.Add(-size)
}

// Consumers returns the number of consumers, including those of links.
func (o *Owner) Consumers() int { return int(o.memory.consumers.Load()) }

// ConsumerMemory returns the sum of the sizes from AddConsumer.
func (o *Owner) ConsumerMemory() int64 { return o.memory.consumerBytes.Load() }

// Groups returns the sum of the changes from AddGroups.
func (o *Owner) Groups() int { return int(o.memory.groups.Load()) }

// AddGroups changes the number of the vhost's message groups.
func (o *Owner) AddGroups(n int) { o.memory.groups.Add(int64(n)) }

// Owner returns the vhost of the meter's object.
func (m *Meter) Owner() *Owner { return m.space.owner }
