package broker

import "slices"

// consumerGroup is the single active consumers that share a name on one stream. The stream's lock
// guards it. A successor is activated only after its predecessor has left or confirmed that it
// stopped, which gives the predecessor time to store its offset.
type consumerGroup struct {
	members   []*streamCursor // oldest first
	partition int             // spreads the partitions of a super stream over the members
	active    *streamCursor
	stopping  bool // active was asked to stop
}

func (k *streamCursor) grouped() bool { return k.native != nil && k.native.SingleActive }

// joinGroup runs when the consumer starts, so that SetActive follows the subscription's response.
func (k *streamCursor) joinGroup(t *turn) {
	k.source.locked(t, func(q *Queue, t *turn) {
		g := q.stream.groups[k.Name]
		if g == nil {
			g = &consumerGroup{partition: k.native.Partition}
			q.stream.groups[k.Name] = g
		}
		g.members = append(g.members, k)
		g.rebalance(t)
	})
}

// leaveGroup requires source.mu.
func (k *streamCursor) leaveGroup(t *turn) {
	g := k.source.stream.groups[k.Name]
	if g == nil || !k.grouped() {
		return
	}
	if g.active == k {
		g.active, g.stopping = nil, false
	}
	if g.members = slices.DeleteFunc(g.members, func(m *streamCursor) bool { return m == k }); len(g.members) == 0 {
		delete(k.source.stream.groups, k.Name)
		return
	}
	g.rebalance(t)
}

func (g *consumerGroup) rebalance(t *turn) {
	switch due := g.members[g.partition%len(g.members)]; {
	case g.active == due || g.stopping:
		return
	case g.active == nil:
		g.active = due
	default:
		g.stopping = true
		g.active.stopFeed()
	}
	c := g.active.consumer
	c.ch.notify(t, func(sink StreamSink) { sink.SetActive(c, !g.stopping) })
}

// ActiveSet passes on the client's response to StreamSink.SetActive. An activated consumer begins at
// start, or if that is nil where its subscription asked to. By the connection's reader.
func (c *Consumer) ActiveSet(active bool, start *StreamStart) {
	k := c.q.cursor
	if start == nil {
		start = &k.Start
	}
	k.source.locked(c.ch.conn.begin(), func(q *Queue, t *turn) {
		switch g := q.stream.groups[k.Name]; {
		case g == nil || g.active != k || g.stopping == active: // overtaken by a later change
		case active:
			k.stopFeed()
			k.startFeed(*start)
		default:
			g.active, g.stopping = nil, false
			g.rebalance(t)
		}
	})
}
