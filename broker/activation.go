package broker

// ActivationSink is a Sink whose protocol can tell a consumer of a quorum queue whether it is active.
type ActivationSink interface {
	// Activated is called after Consumer.WatchActivation, and then for each change.
	Activated(c *Consumer, active bool)
}

// WatchActivation starts the calls of the channel's ActivationSink, if the consumer's queue is a quorum
// queue. Only the connection's reader may call it.
func (c *Consumer) WatchActivation() {
	if c.q.isQuorum {
		c.q.locked(c.ch.conn.begin(), func(q *Queue, t *turn) {
			q.announceActive(t)
			q.announces = q.own.Config.SingleActive
			c.watchesActivation = true
			q.announce(t, c, q.sm.Serves(&c.Consumer))
		})
	}
}

// announceActive reports a change of the single active consumer. q.mu must be held.
func (q *Queue) announceActive(t *turn) {
	var active *Consumer
	if c := q.sm.Active(); c != nil {
		active = c.Receiver.(*Consumer)
	}
	if active != q.announced {
		q.announce(t, q.announced, false)
		q.announce(t, active, true)
		q.announced = active
	}
}

func (q *Queue) announce(t *turn, c *Consumer, active bool) {
	if !q.consumers.Has(c) || !c.watchesActivation {
		return
	}
	ch := c.ch
	ch.peer.Lock()
	if !ch.gone {
		ch.sink.(ActivationSink).Activated(c, active)
	}
	if ch.peer.Unlock() {
		t.touch(ch.peer)
	}
}
