package broker

// Peek shows the ready message that follows cursor, or the first one if cursor is empty. It is not a
// delivery and changes nothing; ok is false at the end of the queue. send is called with the Peer
// locked and receives the number of ready messages and the cursor for the next call. Errors: those of
// Conn.Browse, PreconditionFailed (invalid cursor), ResourceError (the message cannot be read).
func (ch *Channel) Peek(name, cursor string, send func(d *Delivery, ready int, next string)) (ok bool, err *Error) {
	if e := ch.settleAndFlush(); e != nil {
		return false, e
	}
	c := ch.conn
	q, err := c.readable(name)
	if err != nil {
		return false, err
	}
	from := Before(StageReady)
	if cursor != "" {
		var invalid error
		if from, invalid = ParseCursor(cursor); invalid != nil || from.Stage != StageReady {
			return false, refuse(PreconditionFailed, "invalid cursor: use the cursor of the previous peek, or none")
		}
	}
	q.browse(&Browse{From: from, Limit: 1}, func(m *Browsed) bool {
		c.charge(browseBatch + m.Size/bytesPerUnit)
		if m.Msg == nil {
			err = refuse(ResourceError, "cannot read a message of %s from disk; see the broker's log", queueName(name, q.vhost))
			return false
		}
		d := Delivery{Msg: m.Msg, Redelivered: m.Redelivered}
		if q.countsDeliveries() {
			d.Count = int64(m.Deliveries)
		}
		ready := q.Counts().Ready
		ch.peer.Lock()
		send(&d, ready, Cursor{StageReady, m.place}.String())
		if ch.peer.Unlock() {
			c.begin().touch(ch.peer)
		}
		ok = true
		return false
	})
	return ok, err
}
