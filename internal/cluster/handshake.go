package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	dialTimeout      = time.Second
	handshakeTimeout = 5 * time.Second
	maxHandshakes    = 32 // unauthenticated connections; further ones wait in the listen queue
)

// The purposes of a peer connection.
const (
	forProbe    = "probe"    // only the reports
	forLink     = "link"     // Raft messages from the dialer, and reports in both directions
	forAppends  = "appends"  // the dialer's log entries, since cluster version 3
	forListing  = "listing"  // the dialer gets the list of files, since cluster version 3
	forSnapshot = "snapshot" // a snapshot, then the dialer serves its files
	forRepair   = "repair"   // the dialer fetches files
	forClient   = "client"   // a tunnel to the leader
)

// report is what a node tells its peers about itself.
type report struct {
	Name       string     `json:"name"`
	ID         uint64     `json:"id"`
	Process    string     `json:"process"`           // random for each start
	Cluster    string     `json:"cluster,omitempty"` // empty before the node has joined
	Peers      []string   `json:"peers"`             // names in --cluster-peers, sorted
	Membership membership `json:"membership"`
	MaxVersion int        `json:"max_version"`
	// Founding is the version with which the node would found a cluster. Earlier releases use MaxVersion.
	Founding  int               `json:"founding_version,omitempty"`
	Stalled   bool              `json:"stalled,omitempty"`
	Unstable  bool              `json:"unstable,omitempty"`
	Lag       map[uint64]uint64 `json:"lag,omitempty"` // by member ID; from the leader
	Log       status.Log        `json:"log"`
	Damaged   int               `json:"damaged,omitempty"`
	Resources status.Resources  `json:"resources"`
	availability

	// Since cluster version 3.
	Space      *space   `json:"space,omitempty"` // nil until the node is a member
	DiskFull   bool     `json:"disk_full,omitempty"`
	Recovering bool     `json:"recovering,omitempty"`
	LogDamage  string   `json:"log_damage,omitempty"`
	Throttling []string `json:"throttling,omitempty"` // the nodes for which the leader limits writes

	// CommitDelays are by member ID, from the leader. Only monitoring reads them, so they need no version.
	CommitDelays map[uint64]time.Duration `json:"commit_delays,omitempty"`

	// Older releases omit and ignore the remaining fields.
	Diverged    []uint64 `json:"diverged,omitempty"`     // member IDs; see divergence.go
	Rival       string   `json:"rival,omitempty"`        // see claims.rival
	Time        int64    `json:"time,omitempty"`         // of the wall clock, in Unix ms
	Echo        int64    `json:"echo,omitempty"`         // the UptimeMillis of the report that this one answers
	ClockOffset int64    `json:"clock_offset,omitempty"` // from the agreed time, in ms
	ClockProven bool     `json:"clock_proven,omitempty"` // see clocks.proven

	NeededTimeout time.Duration `json:"needed_timeout,omitempty"` // see timeoutPolicy
	AutoJoin      bool          `json:"auto_join,omitempty"`      // see Config.AutoJoin

	diskReport
	BrokerFailure brokerFailure `json:"broker_failure,omitzero"`

	LagBytes   map[uint64]int64 `json:"lag_bytes,omitempty"` // by member ID; see core.lagBytes
	Copy       status.Copy      `json:"copy,omitzero"`
	AwaitsStop bool             `json:"awaits_stop,omitempty"` // see AwaitStop
	MayStop    bool             `json:"may_stop,omitempty"`

	TunnelKeepAlives bool `json:"tunnel_keepalives,omitempty"` // the node sends them; see tunnelwatch.go
	ForwardingFails  bool `json:"forwarding_fails,omitempty"`
}

// hasVersion3 reports whether the node knows the connections and messages of cluster version 3.
func (r report) hasVersion3() bool { return r.MaxVersion >= 3 }

// hello is the first frame in each direction.
type hello struct {
	Report    report `json:"report"`
	Purpose   string `json:"purpose,omitempty"`
	To        string `json:"to,omitempty"`
	Duplicate string `json:"duplicate,omitempty"` // address of a running node with the dialer's name
}

// mismatchError is a configuration error that keeps two nodes from working together.
type mismatchError struct {
	text string
	// peersFault marks a peer that has founded a cluster without this node; see claims.go.
	peersFault bool
}

func (e *mismatchError) Error() string { return e.text }

func mismatch(format string, args ...any) *mismatchError {
	return &mismatchError{text: fmt.Sprintf(format, args...)}
}

var (
	errDuplicate = errors.New("duplicate node name")
	errRemoved   = errors.New("this node was removed from the cluster; to add it again, " +
		"run firemq cluster add and start it with an empty data directory")
)

// compatible checks whether two nodes may work together. Both sides call it for every report.
func compatible(own, peer report) error {
	switch {
	case own.Cluster != "" && peer.Cluster != "" && own.Cluster != peer.Cluster:
		err := mismatch("the data directories belong to different clusters (%s here, %s on %s); "+
			"start the misplaced node with its own directory or an empty one", own.Cluster, peer.Cluster, peer.Name)
		place, _ := peer.Membership.byName(own.Name)
		err.peersFault = !place.Voter
		return err
	case own.Cluster == "" && peer.Cluster == "" && !slices.Equal(own.Peers, peer.Peers) && !(own.AutoJoin && peer.AutoJoin):
		return mismatch("the peer lists differ (%s here, %s on %s); use the same --cluster-peers on every node",
			strings.Join(own.Peers, ","), strings.Join(peer.Peers, ","), peer.Name)
	case slices.Contains(peer.Membership.Removed, own.ID):
		return errRemoved
	case slices.Contains(own.Membership.Removed, peer.ID):
		return mismatch("node %s uses the data directory of a removed member; start it with an empty one", peer.Name)
	case min(own.MaxVersion, peer.MaxVersion) < max(own.Membership.Version, peer.Membership.Version):
		return mismatch("the cluster version is newer than one of the releases supports: it is %d, release %s here supports "+
			"up to %d, and release %s on %s up to %d; upgrade the older node", max(own.Membership.Version, peer.Membership.Version),
			own.Resources.Version, own.MaxVersion, peer.Resources.Version, peer.Name, peer.MaxVersion)
	}
	return nil
}

// dial connects to a node. The end of ctx interrupts the handshake only.
func (n *Node) dial(ctx context.Context, name, purpose string) (c *peerConn, peer report, err error) {
	host, port, _ := net.SplitHostPort(n.address(name))
	addrs, lookupErr := n.addressesOf(ctx, name, host)
	if len(addrs) == 0 {
		return nil, report{}, lookupErr
	}
	socket, err := dialAny(ctx, addrs, port)
	if err == nil {
		c, peer, err = n.greet(ctx, socket, name, purpose)
	}
	if err != nil && lookupErr != nil {
		err = fmt.Errorf("%v; at the last known address: %w", lookupErr, err)
	}
	return c, peer, err
}

// greet is the dialer's side of the handshake. It closes the socket if it fails.
func (n *Node) greet(ctx context.Context, socket net.Conn, name, purpose string) (_ *peerConn, _ report, err error) {
	c := newPeerConn(socket, tls.Client, n.tls)
	keepOpen := context.AfterFunc(ctx, c.closeOnDone)
	own, reply := n.report(), hello{}
	if err = c.Handshake(); err == nil {
		err = c.writeJSON(hello{Report: own, Purpose: purpose, To: name})
	}
	if err == nil {
		err = c.readJSON(&reply)
	}
	if !keepOpen() && err == nil { // the reply has arrived, but c is closing
		err = ctx.Err()
	}
	switch alert, _ := errors.AsType[*net.OpError](err); {
	case alert != nil && alert.Op == "remote error": // the peer rejected this node's key
		err = errWrongSecret
	case err != nil:
	case reply.Report.Name != name:
		err = mismatch("the node at %s is named %s, not %s; correct --node-name or --cluster-peers", n.address(name), reply.Report.Name, name)
	case reply.Duplicate != "":
		err = fmt.Errorf("%w: another node named %s is running at %s; stop it, or choose another --node-name", errDuplicate, own.Name, reply.Duplicate)
	default:
		err = compatible(own, reply.Report)
	}
	if err != nil {
		c.Close()
		return nil, report{}, err
	}
	return c, reply.Report, nil
}

func (n *Node) accept(listener net.Listener) {
	// The gate is separate from that of the clients, because consensus must not wait for them.
	gate := admission.New(admission.Options{MaxPending: maxHandshakes, Log: n.cfg.Log})
	for n.ctx.Err() == nil {
		socket, err := listener.Accept()
		if err != nil {
			sleep(n.ctx, retryInterval)
			continue
		}
		ticket := gate.Enter(socket.RemoteAddr(), n.ctx.Done())
		if ticket == nil {
			socket.Close()
			return
		}
		n.running.Go(func() {
			c := newPeerConn(withNaps(socket), tls.Server, n.tls)
			defer context.AfterFunc(n.ctx, c.closeOnDone)()
			ticket.OnEvict(c.closeOnDone)
			ticket.Idle()
			err := c.Handshake()
			ticket.Done()
			if err == nil {
				err = n.serve(c)
			}
			if err != nil {
				c.Close()
				n.cfg.Log.Debug("peer connection ended", "peer", socket.RemoteAddr(), "error", err)
			}
		})
	}
}

// OwnIP returns the address at which other nodes reach this one, or nil before the first has.
// Resolving the node's own name would often yield a loopback address instead.
func (n *Node) OwnIP() net.IP {
	if addr := n.reachedAt.Load(); addr != nil {
		return addr.IP
	}
	return nil
}

// serve answers a peer. If it returns nil, it has closed c or handed it over.
func (n *Node) serve(c *peerConn) error {
	var h hello
	if err := c.readJSON(&h); err != nil {
		return err
	}
	var reply hello
	switch {
	case h.Purpose != forLink || h.To != n.cfg.Name:
	case n.nameTaken(h.Report):
		reply.Duplicate = n.address(h.Report.Name)
	default:
		n.noteClaim(h.Report)
		if local, ok := c.LocalAddr().(*net.TCPAddr); ok {
			n.reachedAt.CompareAndSwap(nil, local)
		}
	}
	reply.Report = n.answer(h.Report)
	if err := errors.Join(c.writeJSON(reply), compatible(reply.Report, h.Report)); err != nil {
		return err
	}
	switch {
	case h.To != n.cfg.Name || reply.Duplicate != "":
	case h.Purpose == forLink:
		n.addresses.noteCaller(n.address(h.Report.Name), c.remoteIP())
		return n.receiveLink(c, h.Report)
	case h.Purpose == forJoin:
		return n.receiveApplication(c, h.Report)
	case h.Report.Cluster == "" || h.Report.Cluster != reply.Report.Cluster:
	case h.Purpose == forAppends:
		return n.receiveAppends(c, h.Report)
	case !n.loaded.Load():
	case h.Purpose == forListing:
		return errors.Join(n.sendListing(c), c.Close())
	case h.Purpose == forSnapshot:
		return errors.Join(n.receiveSnapshot(c, h.Report), c.Close())
	case h.Purpose == forRepair:
		_, err := n.serveFiles(n.ctx, c)
		return errors.Join(err, c.Close())
	default:
		return n.serveClients(c, h)
	}
	return c.Close()
}

// nameTaken reports whether another process answers at the address of the peer's name.
func (n *Node) nameTaken(peer report) bool {
	known, up := n.reports()[peer.Name]
	if !up || known.Process == peer.Process {
		return false
	}
	ctx, cancel := context.WithTimeout(n.ctx, handshakeTimeout/2)
	defer cancel()
	c, current, err := n.dial(ctx, peer.Name, forProbe) // the known process may just have ended
	if err != nil {
		return false
	}
	c.Close()
	return current.Process != peer.Process
}

// preflight contacts the peers before any file changes. It fails if they show that this node is the
// misconfigured one. Other mismatches are logged while the node runs.
func (n *Node) preflight(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer n.running.Wait()
	defer cancel()
	others := len(n.cfg.Peers) - 1
	results := make(chan error, others)
	for name := range n.cfg.Peers {
		if name == n.cfg.Name {
			continue
		}
		n.running.Go(func() {
			c, _, err := n.dial(ctx, name, forLink)
			if err == nil {
				c.Close()
			}
			results <- err
		})
	}
	refusals := 0
	for range others {
		err := <-results
		if err == nil {
			break
		}
		if refusal, refused := errors.AsType[*mismatchError](err); refused && !refusal.peersFault {
			refusals++
		}
		if errors.Is(err, errDuplicate) || errors.Is(err, errRemoved) || refusals > others/2 {
			return fmt.Errorf("cannot join the cluster: %w", err)
		}
	}
	return nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
