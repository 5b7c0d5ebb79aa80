package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/forwarded"
)

const (
	leaderWait = 5 * time.Second
	leaderPoll = 20 * time.Millisecond
)

// ErrNoLeader reports that no leader accepted a client in time.
var ErrNoLeader = errors.New("the cluster has no serving leader; check that a majority of the nodes is running")

// forwarding is the part of a Node that relays clients to the leader.
type forwarding struct {
	tunnels atomic.Int64
	// entries maps the Origin.Local of each open tunnel on the leader to the name of its entry node.
	// The keys are pointers, so equal addresses on different machines are distinct.
	entries sync.Map
}

// preamble is forwarded.Origin on the wire. An empty address is a Unix socket.
type preamble struct {
	Protocol string         `json:"protocol"`
	Local    netip.AddrPort `json:"local"`
	Remote   netip.AddrPort `json:"remote"`
	TLS      *tlsPreamble   `json:"tls,omitempty"`
}

type tlsPreamble struct {
	Version     uint16   `json:"version"`
	CipherSuite uint16   `json:"cipher_suite"`
	ServerName  string   `json:"server_name"`
	Chain       [][]byte `json:"chain"` // the client's certificates, only if they were verified
}

func newPreamble(o forwarded.Origin) (p preamble, err error) {
	if p.Protocol = o.Protocol; o.Protocol == forwarded.Admin {
		return p, nil
	}
	var localErr error
	p.Local, localErr = netip.ParseAddrPort(o.Local.String())
	p.Remote, err = netip.ParseAddrPort(o.Remote.String())
	if s := o.TLS; s != nil {
		p.TLS = &tlsPreamble{Version: s.Version, CipherSuite: s.CipherSuite, ServerName: s.ServerName}
		if len(s.VerifiedChains) > 0 {
			for _, certificate := range s.VerifiedChains[0] {
				p.TLS.Chain = append(p.TLS.Chain, certificate.Raw)
			}
		}
	}
	return p, errors.Join(err, localErr)
}

func (p preamble) origin() (forwarded.Origin, error) {
	if p.Protocol == forwarded.Admin {
		socket := &net.UnixAddr{Net: "unix", Name: "@"}
		return forwarded.Origin{Protocol: p.Protocol, Local: socket, Remote: socket}, nil
	}
	o := forwarded.Origin{Protocol: p.Protocol, Local: net.TCPAddrFromAddrPort(p.Local), Remote: net.TCPAddrFromAddrPort(p.Remote)}
	if t := p.TLS; t != nil {
		o.TLS = &tls.ConnectionState{HandshakeComplete: true, Version: t.Version, CipherSuite: t.CipherSuite, ServerName: t.ServerName}
		for _, der := range t.Chain {
			certificate, err := x509.ParseCertificate(der)
			if err != nil {
				return o, err
			}
			o.TLS.PeerCertificates = append(o.TLS.PeerCertificates, certificate)
			o.TLS.VerifiedChains = [][]*x509.Certificate{o.TLS.PeerCertificates}
		}
	}
	return o, nil
}

// Forward returns a tunnel for a client to the leader, waiting up to 5 s for one. It returns nil if
// this node is the serving leader. The tunnel closes when the leader changes, so that clients do not
// hang on a frozen one.
func (n *Node) Forward(ctx context.Context, o forwarded.Origin) (net.Conn, error) {
	p, err := newPreamble(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for pause := time.Duration(0); sleep(ctx, pause) && n.ctx.Err() == nil; {
		if n.acceptor() != nil {
			return nil, nil
		}
		v := n.currentView()
		if pause = leaderPoll; v.leader != "" && v.leader != n.cfg.Name {
			if t, err := n.openTunnel(ctx, v, p); err == nil {
				return t, nil
			}
			pause = retryInterval
		}
	}
	return nil, ErrNoLeader
}

func (n *Node) openTunnel(ctx context.Context, v view, p preamble) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(v.ctx, cancel)()
	c, _, err := n.dial(ctx, v.leader, forClient)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, c.closeOnDone)()
	if err := errors.Join(c.writeJSON(p), c.readJSON(&struct{}{}), c.SetDeadline(time.Time{})); err != nil {
		c.Close()
		return nil, err
	}
	// Closing must discard unsent bytes. The kernel would otherwise deliver them when a partition
	// heals, behind the messages that the client has published on its next connection.
	c.socket.Conn.(*net.TCPConn).SetLinger(0)
	n.tunnels.Add(1)
	// The delay lets the last frames of a leader that stopped in an orderly way reach the client.
	stop := context.AfterFunc(v.ctx, func() { time.AfterFunc(retryInterval, c.closeOnDone) })
	return &tunnel{c, sync.OnceFunc(func() { stop(); n.tunnels.Add(-1) })}, nil
}

// DismissClients closes the connections that clients made to this node. The leader first sends
// their pending confirms and the protocol's close, if it responds before ctx ends.
func (n *Node) DismissClients(ctx context.Context) {
	if v := n.currentView(); v.leader == n.cfg.Name || v.leader != "" && n.tunnels.Load() > 0 {
		if err := n.ask(ctx, v.leader, request{Op: opDismiss}); err != nil {
			n.cfg.Log.Warn("disconnecting clients without a close reason", "error", err)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.view.cancel()
	n.view.ctx, n.view.cancel = context.WithCancel(n.ctx)
}

// dismiss closes the clients of one node on the leader.
func (n *Node) dismiss(node string) {
	if clients := n.acceptor(); clients != nil {
		clients.Dismiss(func(local net.Addr) bool {
			entry, forwarded := n.entries.Load(local)
			return entry == node || !forwarded && node == n.cfg.Name
		})
	}
}

type tunnel struct {
	*peerConn
	release func()
}

func (t *tunnel) Close() error {
	t.release()
	return t.peerConn.Close()
}

// serveClients serves a peer connection whose purpose is to forward clients. If it returns nil, it
// has closed c or handed it over.
func (n *Node) serveClients(c *peerConn, h hello) error {
	switch h.Purpose {
	case forClient:
		return n.receiveClient(c, h.Report.Name)
	case forRequest:
		return n.receiveRequest(c, h.Report.Name)
	}
	return c.Close()
}

// receiveClient passes a tunnel to the broker, and waits for that while it recovers.
func (n *Node) receiveClient(c *peerConn, from string) error {
	var p preamble
	if err := c.readJSON(&p); err != nil {
		return err
	}
	origin, err := p.origin()
	if err != nil {
		return err
	}
	v := n.currentView()
	ctx, cancel := context.WithTimeout(v.ctx, leaderWait)
	defer cancel()
	for pause := time.Duration(0); v.leader == n.cfg.Name && sleep(ctx, pause); pause = leaderPoll {
		if clients := n.acceptor(); clients != nil {
			if err := errors.Join(c.writeJSON(struct{}{}), c.SetDeadline(time.Time{})); err != nil {
				return err
			}
			clients.Accept(&forwarded.Conn{Conn: n.register(c, origin, from), Origin: origin})
			return nil
		}
	}
	return ErrNotLeader
}

// register records a tunnel's entry node, and closes the tunnel when that becomes unreachable.
// Otherwise the client's unacked messages and exclusive queues would stay locked until its heartbeat
// timeout.
func (n *Node) register(c *peerConn, o forwarded.Origin, node string) net.Conn {
	n.entries.Store(o.Local, node)
	n.mu.Lock()
	defer n.mu.Unlock()
	up := n.ctx
	if l := n.links[node]; l != nil && l.up != nil {
		up = l.up
	}
	stop := context.AfterFunc(up, func() {
		if _, isMember := n.currentView().membership.byName(node); !isMember {
			sleep(n.ctx, removalGrace)
		}
		c.Close()
	})
	return &tunnel{c, func() {
		stop()
		n.entries.Delete(o.Local)
	}}
}
