package cluster

import (
	"context"
	"time"

	"github.com/firemq/firemq/internal/forwarded"
)

// A firewall can drop the connection that carries a follower's clients while all others work. Both
// ends therefore send keepalives, and each closes the connection when it receives nothing. A Mux
// always reads its socket, so a paused client causes no silence. A slow link still delivers bytes.

// pingFactor lengthens the timeout for a leader that only responds to pings, because a ping waits
// behind the clients' data.
const pingFactor = 3

// tunnelSilence measures how long a connection has received nothing although the peer's link has.
// It counts readings instead of time, so a pause of either node or of the whole network adds nothing.
type tunnelSilence struct {
	received   int64 // bytes on the socket
	peerUptime int64 // in the peer's latest report
	length     time.Duration
}

// observe takes one reading per keepAliveInterval, and reports whether bytes have arrived.
func (s *tunnelSilence) observe(received, peerUptime int64) (arrived bool) {
	arrived = received != s.received
	if arrived {
		s.length = 0
	} else if peerUptime != s.peerUptime {
		s.length += keepAliveInterval
	}
	s.received = received
	s.peerUptime = peerUptime
	return arrived
}

// serveWatched is mux.Serve, but closes the connection c of mux when it is stuck. It calls setFails
// with true after half of the timeout, and with false whenever bytes have arrived.
func (n *Node) serveWatched(mux *forwarded.Mux, c *peerConn, peer report, setFails func(bool)) error {
	keepAlive := mux.KeepAlive
	factor := time.Duration(1)
	if !peer.TunnelKeepAlives {
		keepAlive = mux.Ping
		factor = pingFactor
	}
	silence := tunnelSilence{received: c.socket.received.Load()}
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	n.running.Go(func() {
		for sleep(ctx, keepAliveInterval) {
			keepAlive()
			arrived := silence.observe(c.socket.received.Load(), n.uptimeOf(peer.Name))
			timeout := factor * (time.Second + 2*n.linkTimeout())
			if arrived || silence.length >= timeout/2 {
				setFails(!arrived)
			}
			if silence.length >= timeout {
				n.cfg.Log.Warn("the connection for forwarded clients is stuck; disconnecting its clients and replacing it; "+
					"check the network and any firewall between the nodes", "node", peer.Name, "silent_for", silence.length)
				c.Close()
				return
			}
		}
	})
	return mux.Serve()
}

// uptimeOf returns the milliseconds in a peer's latest report, or 0.
func (n *Node) uptimeOf(name string) int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.links[name]; l != nil {
		return l.report.Resources.UptimeMillis
	}
	return 0
}

// setForwardingFails records the state of the connection to the leader of v, unless v has ended.
func (n *Node) setForwardingFails(v view, fails bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.view.ctx == v.ctx {
		n.view.forwardingFails = fails
	}
}

// restoreForwarding reconnects without waiting for a client, because a load balancer sends none to a
// node that is not ready.
func (n *Node) restoreForwarding() {
	for sleep(n.ctx, keepAliveInterval) {
		if v, connected, _ := n.watchLeader(); connected && v.forwardingFails {
			n.connectMux(v.ctx, v) // a failure leaves forwardingFails set
		}
	}
}
