package broker

// reportGroup tells the peer which queue the connection has used in this turn, so that the publishers
// and consumers of a queue stay on one event loop.
func (c *Conn) reportGroup() {
	peer, ok := c.peer.(interface{ SetGroup(key uint64) })
	switch t := c.turn; {
	case !ok || t == nil:
	case t.lastQueue != 0:
		peer.SetGroup(t.lastQueue)
	case len(t.waits) > 0:
		peer.SetGroup(t.waits[0].id)
	}
}
