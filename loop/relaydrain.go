package loop

import (
	"sync/atomic"
	"time"
)

const (
	// relayLinger is how long the destination may take nothing of a disconnected client's input.
	relayLinger = 30 * time.Second
	// maxRelayRest bounds what all relays of a server take from the sockets of clients that have
	// reset their connection.
	maxRelayRest = 32 << 20
	// relayStep is the most bytes in one write after the client's end, so that slow progress shows.
	relayStep = 4 << 10
)

// relayDrain lets a relay forward the input of a closed client, which its destination may throttle.
// It is the relay's drain.Session.
type relayDrain struct {
	relay *relay

	// Owned by the reader.
	buffered int

	closed          atomic.Bool  // by the client; the relay then takes all input without a pause
	rest            atomic.Int64 // its part of Server.relayRest
	moved, answered atomic.Bool  // the destination has taken input, or sent output, since the last check
	finished        atomic.Bool  // it has all input
}

func (d *relayDrain) Pending() bool { return false }

func (d *relayDrain) Buffered(size int) bool {
	d.buffered = size
	return false
}

func (d *relayDrain) Closed() {
	c, size := d.relay.conn, int64(d.buffered)
	if d.relay.ctx.Err() != nil { // another session has taken over the connection
		c.Abort(nil)
		return
	}
	d.rest.Store(size)
	if c.srv.relayRest.Add(size) > maxRelayRest && size > 0 {
		d.release()
		d.logLoss("closed connections take too much memory on this node")
		c.Abort(nil)
		return
	}
	d.closed.Store(true)
	c.Resume(relayPause)
}

func (d *relayDrain) release() { d.relay.conn.srv.relayRest.Add(-d.rest.Swap(0)) }

// linger returns when a disconnected client's destination has ended or must be closed. A destination
// that is silent keeps its input, as it would in a socket that nobody resets.
func (d *relayDrain) linger(ended <-chan struct{}) {
	defer d.release()
	for {
		d.moved.Store(false)
		select {
		case <-ended:
			return
		case <-d.relay.conn.srv.accepting:
			if d.closed.Load() && !d.finished.Load() {
				d.logLoss("this node is stopping")
			}
			return
		case <-time.After(relayLinger):
		}
		switch {
		case d.moved.Load():
		case d.finished.Load():
			return
		case d.answered.Load():
			d.logLoss("the leader does not read it")
			return
		}
	}
}

func (d *relayDrain) logLoss(reason string) {
	c := d.relay.conn
	c.srv.logAccept("cannot forward the last input of a closed connection; use confirms to detect lost messages",
		"remote", c.remote, "reason", reason)
}
