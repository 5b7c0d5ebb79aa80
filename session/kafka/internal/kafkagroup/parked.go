package kafkagroup

import "github.com/firemq/firemq/broker"

// The offsets of a stream in the broker's trash are parked. They have left their groups, so that clients
// see a deleted topic and can commit offsets for a new one of that name. Their records stay until the
// stream is restored or evicted. All methods require c.mu.

type parkedOffsets struct {
	byStream map[uint64]map[groupPartition]*offset
	memory   int    // has its own Limits.Memory, so that it displaces no group
	restores uint64 // broker.State.StreamRestores at the last unpark
	due      bool   // a stream may have returned before its offsets were parked
}

// retireOffset takes the offset of a partition out of a group if it is void. g may be nil.
func (g *group) retireOffset(p Partition) {
	if g != nil && g.offsets[p] != nil && g.offsets[p].void() {
		g.c.park(groupPartition{g.id, p}, g.takeOffset(p))
	}
}

// park keeps an offset that is in no group, or deletes it if its stream cannot return.
func (c *Coordinator) park(key groupPartition, o *offset) {
	all := &c.parked
	c.forget(all.take(o.streamID, key))
	q := c.state.StreamByID(o.streamID)
	if q == nil || all.memory+o.memory() > c.hub.limits.Memory {
		c.forget(o.record)
		return
	}
	if all.byStream[o.streamID] == nil {
		all.byStream[o.streamID] = map[groupPartition]*offset{}
	}
	o.queue = nil
	all.byStream[o.streamID][key] = o
	all.memory += o.memory()
	all.due = all.due || !q.Stream().Removed()
}

// take removes an offset, and returns its record or 0.
func (all *parkedOffsets) take(stream uint64, key groupPartition) broker.RecordID {
	o := all.byStream[stream][key]
	if o == nil {
		return 0
	}
	all.memory -= o.memory()
	delete(all.byStream[stream], key)
	if len(all.byStream[stream]) == 0 {
		delete(all.byStream, stream)
	}
	return o.record
}

// unpark returns the offsets of restored streams to their groups. It precedes each use of offsets,
// because a consumer that finds the topic without them would reset its position.
func (c *Coordinator) unpark() {
	all := &c.parked
	if restores := c.state.StreamRestores(); restores != all.restores {
		all.restores = restores
		all.due = true
		for _, g := range c.groups { // no sweep may have run since the deletion
			for p := range g.offsets {
				g.retireOffset(p)
			}
		}
	}
	if all.due {
		c.sweepParked()
	}
}

// sweepParked handles the streams that have left the trash.
func (c *Coordinator) sweepParked() {
	all := &c.parked
	all.due = false
	for id, offsets := range all.byStream {
		q := c.state.StreamByID(id)
		if q != nil && q.Stream().Removed() {
			continue
		}
		for key, o := range offsets {
			all.take(id, key)
			if q == nil {
				c.forget(o.record)
			} else {
				c.reinstate(key, o, q)
			}
		}
	}
}

// reinstate follows a stream that has returned under another name.
func (c *Coordinator) reinstate(key groupPartition, o *offset, q *broker.Queue) {
	var p Partition
	p.Topic, p.Index = c.state.PartitionOf(q, key.Topic)
	g := c.create(key.group)
	g.retireOffset(p)
	if present := g.offsets[p]; present != nil && present.order > o.order {
		c.forget(o.record)
		return
	}
	o.stream = q.Name()
	o.queue = q
	g.touch()
	g.saveOffset(p, o) // if that fails, the next start finds the stream by its ID again
	g.deleteOffset(p)
	g.setOffset(p, o)
}

// deleteParked removes the parked offsets of a group.
func (c *Coordinator) deleteParked(group string) {
	for id, offsets := range c.parked.byStream {
		for key := range offsets {
			if key.group == group {
				c.forget(c.parked.take(id, key))
			}
		}
	}
}
