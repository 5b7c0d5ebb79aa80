package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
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

	forClients = "clients" // the purpose of a peer connection that carries a forwarded.Mux
)

// ErrNoLeader reports that no leader accepted a client in time.
var ErrNoLeader = errors.New("the cluster has no serving leader; check that a majority of the nodes is running, connected and not overloaded")

var errForwarding = errors.New("this node cannot forward clients to the leader; check the network between them, or use another node")

// forwarding is the part of a Node that relays clients to the leader.
type forwarding struct {
	tunnels      atomic.Int64
	tunnelWrites atomic.Uint64 // to the connections that tunnels share
	// entries maps the Origin.Local of each open tunnel on the leader to its tunnelEntry.
	// The keys are pointers, so equal addresses on different machines are distinct.
	entries sync.Map

	dialing sync.Mutex      // guards the remaining fields
	mux     *forwarded.Mux  // to the leader; nil before the first client
	muxView context.Context // the view.ctx that mux belongs to
}

// tunnelEntry describes the way of a forwarded client to the leader.
type tunnelEntry struct {
	node   string
	stream *forwarded.Stream // nil if the tunnel has a connection of its own
}

// preamble is forwarded.Origin on the wire. An empty address is a Unix socket.
type preamble struct {
	Protocol string         `json:"protocol"`
	Local    netip.AddrPort `json:"local"`
	Remote   netip.AddrPort `json:"remote"`
	TLS      *tlsPreamble   `json:"tls,omitempty"`

	Resumption forwarded.Resumption `json:"resumption,omitzero"` // since resumeVersion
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
	p.Resumption = o.Resumption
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
	o.Resumption = p.Resumption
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

// clientWait is how long a client waits for a leader. It outlasts an election, which takes up to
// two timeouts. A Kafka client that every node refuses can forget all but its bootstrap servers.
func (n *Node) clientWait() time.Duration {
	return max(leaderWait, 3*n.cfg.ElectionTimeout)
}

// Forward returns a tunnel for a client to the leader, waiting up to clientWait for one. It returns
// nil if this node is the serving leader. The tunnel closes when the leader changes, so that clients
// do not hang on a frozen one.
func (n *Node) Forward(ctx context.Context, o forwarded.Origin) (net.Conn, error) {
	p, err := newPreamble(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, n.clientWait())
	defer cancel()
	for pause := retryInterval; ctx.Err() == nil && n.ctx.Err() == nil; {
		v, connected, changed := n.watchLeader()
		if n.acceptor() != nil {
			return nil, nil
		}
		if v.rival != "" {
			return nil, errClaimed(v.rival)
		}
		var retry <-chan time.Time
		if connected {
			if t, err := n.openTunnel(ctx, v, p); err == nil {
				return t, nil
			}
			retry = time.After(pause)
			pause *= 2
		}
		// Thousands of clients can wait here. Polling would take the CPU time that the election needs.
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		case <-n.ctx.Done():
		}
	}
	if n.diskFull.Load() {
		return nil, errors.New("this node's disk is full; free space, or use another node")
	}
	if v, connected, _ := n.watchLeader(); connected && v.forwardingFails {
		return nil, errForwarding
	}
	return nil, ErrNoLeader
}

// Leaderless returns ErrNoLeader if this node has known no leader for longer than a client waits.
func (n *Node) Leaderless() error {
	v := n.currentView()
	if v.leader == "" && time.Since(v.lost) >= n.clientWait() {
		return ErrNoLeader
	}
	return nil
}

// watchLeader returns the view, and whether another node leads and its link is up. The chan is closed
// when either changes, or this node's broker begins to serve.
func (n *Node) watchLeader() (v view, connected bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[n.view.leader]
	return n.view, l != nil && l.up != nil, n.changed
}

func (n *Node) openTunnel(ctx context.Context, v view, p preamble) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(v.ctx, cancel)()
	t, err := n.connectTunnel(ctx, v)
	if err != nil {
		return nil, err
	}
	if err := sendPreamble(ctx, t, p); err != nil {
		t.Close()
		return nil, err
	}
	n.tunnels.Add(1)
	return &tunnel{halfCloser: t, release: func() { n.tunnels.Add(-1) }}, nil
}

// sendPreamble waits until the leader has accepted the client. The end of ctx closes c, and is then an
// error even if the response has arrived: the client must get another tunnel, not a closed one.
func sendPreamble(ctx context.Context, c net.Conn, p preamble) error {
	keepOpen := context.AfterFunc(ctx, func() { c.Close() })
	c.SetDeadline(time.Now().Add(handshakeTimeout))
	err := errors.Join(writeValue(c, p), readValue(c, &struct{}{}), c.SetDeadline(time.Time{}))
	if !keepOpen() {
		return ctx.Err()
	}
	return err
}

// connectTunnel opens a stream on the shared connection to the leader. A leader of an older release
// needs a connection for each client.
func (n *Node) connectTunnel(ctx context.Context, v view) (halfCloser, error) {
	if !n.supportsMux(v.leader) {
		c, _, release, err := n.dialLeader(ctx, v, forClient)
		if err != nil {
			return nil, err
		}
		return &tunnel{halfCloser: c, release: release}, nil
	}
	mux, err := n.connectMux(ctx, v)
	if err != nil {
		return nil, err
	}
	return mux.Open()
}

// connectMux returns the shared connection to the leader, and replaces one that has ended.
func (n *Node) connectMux(ctx context.Context, v view) (*forwarded.Mux, error) {
	n.dialing.Lock()
	defer n.dialing.Unlock()
	if n.mux != nil && n.muxView == v.ctx && n.mux.Err() == nil {
		return n.mux, nil
	}
	c, leader, release, err := n.dialLeader(ctx, v, forClients)
	if err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) { // otherwise the client has left
			n.setForwardingFails(v, true)
		}
		return nil, err
	}
	mux := forwarded.NewMux(n.newBulkConn(c), nil)
	n.running.Go(func() {
		defer release()
		n.serveWatched(mux, c, leader, func(fails bool) { n.setForwardingFails(v, fails) })
	})
	n.mux, n.muxView = mux, v.ctx
	return mux, nil
}

func (n *Node) supportsMux(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[name]
	return l != nil && l.up != nil && l.report.MaxVersion >= handoverVersion
}

// dialLeader returns a connection that closes when the view ends, unless release is called first.
func (n *Node) dialLeader(ctx context.Context, v view, purpose string) (c *peerConn, leader report, release func(), err error) {
	c, leader, err = n.dial(ctx, v.leader, purpose)
	if err != nil {
		return nil, report{}, nil, err
	}
	// Closing must discard unsent bytes. The kernel would otherwise deliver them when a partition
	// heals, behind the messages that the client has published on its next connection.
	c.socket.Conn.(*net.TCPConn).SetLinger(0)
	// The delay lets the last frames of a leader that stopped in an orderly way reach the client.
	stop := context.AfterFunc(v.ctx, func() { time.AfterFunc(retryInterval, c.closeOnDone) })
	return c, leader, func() { stop() }, nil
}

// CloseClients closes the connections that clients made to this node. The leader first sends
// their pending confirms and the protocol's close, if it responds before ctx ends.
func (n *Node) CloseClients(ctx context.Context) {
	if v := n.currentView(); v.leader == n.cfg.Name || v.leader != "" && n.tunnels.Load() > 0 {
		if err := n.ask(ctx, v.leader, request{Op: opCloseClients}); err != nil {
			n.cfg.Log.Warn("disconnecting clients without a close reason", "error", err)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.renewView()
}

// EntryNode returns the node that forwards the client with this local address, or "" for a client
// of this node.
func (n *Node) EntryNode(local net.Addr) string { return n.entryOf(local).node }

func (n *Node) entryOf(local net.Addr) tunnelEntry {
	found, _ := n.entries.Load(local)
	entry, _ := found.(tunnelEntry)
	return entry
}

// WatchTunnel returns Stream.Severed of the forwarded client with this local address, or nil.
func (n *Node) WatchTunnel(local net.Addr) (severed func() bool) {
	if stream := n.entryOf(local).stream; stream != nil {
		return stream.Severed
	}
	return nil
}

// closeClientsOf closes the clients of one node on the leader.
func (n *Node) closeClientsOf(node string) {
	if clients := n.acceptor(); clients != nil {
		clients.CloseForHandover(func(local net.Addr) bool {
			return cmp.Or(n.EntryNode(local), n.cfg.Name) == node
		})
	}
}

type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// tunnel calls release when it is first closed.
type tunnel struct {
	halfCloser
	release func()
	once    sync.Once
}

func (t *tunnel) Close() error {
	t.once.Do(t.release)
	return t.halfCloser.Close()
}

// bulkConn reads and writes many TLS records with one system call.
type bulkConn struct {
	*peerConn
	writes *atomic.Uint64
}

func (n *Node) newBulkConn(c *peerConn) bulkConn {
	c.SetDeadline(time.Time{})
	c.socket.readAhead()
	return bulkConn{c, &n.tunnelWrites}
}

func (c bulkConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	c.socket.hold()
	n, err := c.Conn.Write(p)
	return n, errors.Join(err, c.socket.release())
}

// writeValue and readValue exchange JSON frames without the buffers that a peerConn keeps.
func writeValue(w io.Writer, v any) error {
	payload := encodeJSON(v)
	_, err := w.Write(append(appendHeader(nil, frameJSON, len(payload)), payload...))
	return err
}

func readValue(r io.Reader, v any) error {
	_, payload, err := readFrame(r, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(payload, v)
}

// serveClients serves a peer connection whose purpose is to forward clients. If it returns nil, it
// has closed c or handed it over.
func (n *Node) serveClients(c *peerConn, h hello) error {
	switch h.Purpose {
	case forClient:
		return n.receiveClient(c, h.Report.Name)
	case forClients:
		mux := forwarded.NewMux(n.newBulkConn(c), func(s *forwarded.Stream) {
			n.running.Go(func() {
				if err := n.receiveClient(s, h.Report.Name); err != nil {
					s.Close()
				}
			})
		})
		if !h.Report.TunnelKeepAlives { // no frame makes such a follower respond
			return mux.Serve()
		}
		return n.serveWatched(mux, c, h.Report, func(bool) {})
	case forRequest:
		return n.receiveRequest(c, h.Report.Name)
	}
	return c.Close()
}

// receiveClient passes a tunnel to the broker, and waits for that while it recovers.
func (n *Node) receiveClient(c halfCloser, from string) error {
	var p preamble
	c.SetDeadline(time.Now().Add(handshakeTimeout + leaderWait))
	if err := readValue(c, &p); err != nil {
		return err
	}
	origin, err := p.origin()
	if err != nil {
		return err
	}
	v := n.currentView()
	ctx, cancel := context.WithTimeout(v.ctx, leaderWait)
	defer cancel()
	for v.leader == n.cfg.Name && ctx.Err() == nil {
		_, _, changed := n.watchLeader()
		if clients := n.acceptor(); clients != nil {
			client := &forwarded.Conn{Origin: origin}
			if clients.Enqueue != nil {
				client.Ticket = clients.Enqueue(origin)
			}
			if err := errors.Join(writeValue(c, struct{}{}), c.SetDeadline(time.Time{})); err != nil {
				client.Ticket.Done()
				return err
			}
			client.Stream, _ = c.(*forwarded.Stream)
			client.Conn = n.register(c, origin, from)
			clients.Accept(client)
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ErrNotLeader
}

// register records a tunnel's entry node, and closes the tunnel when that becomes unreachable.
// Otherwise the client's unacked messages and exclusive queues would stay locked until its heartbeat
// timeout.
func (n *Node) register(c halfCloser, o forwarded.Origin, node string) net.Conn {
	stream, _ := c.(*forwarded.Stream)
	n.entries.Store(o.Local, tunnelEntry{node, stream})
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
		if stream != nil {
			stream.MarkSevered()
		}
		c.Close()
	})
	return &tunnel{halfCloser: c, release: func() {
		stop()
		n.entries.Delete(o.Local)
	}}
}
