package cluster

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/forwarded"
)

// Term is one period in which this node runs the broker.
type Term struct {
	FS *replica.FS // the data directory

	// Lost ends with the leadership. From then on every change to FS fails with ErrNotLeader.
	Lost context.Context
	// Retired ends when the broker must stop: with Lost, or earlier for an orderly handover.
	Retired context.Context

	// PreviousState is the HandoverState of the previous term, if that ended with a planned handover.
	PreviousState []byte
	// HandoverState is transient state for the next leader. Config.Lead may set it before it returns.
	HandoverState []byte

	number       uint64 // the Raft term
	successor    member // of a planned handover; owned by the Raft goroutine
	lose, retire context.CancelFunc
	clients      atomic.Pointer[Clients]
	onServe      func()
	ended        chan struct{} // closed when Config.Lead has returned

	final   atomic.Pointer[finalWork] // nil unless the cluster stops with this term
	outcome *request                  // set by IfFinal
}

// Clients is the broker's side of forwarding.
type Clients struct {
	// Enqueue, if not nil, delays a client before its node is told to forward it. The result becomes
	// the Ticket of its connection.
	Enqueue func(forwarded.Origin) *admission.Ticket
	// Accept takes over a client of another node.
	Accept func(*forwarded.Conn)
	// CloseForHandover closes, in an orderly way, the connections for whose LocalAddr match returns true.
	CloseForHandover func(match func(local net.Addr) bool)
}

// Serve announces that the broker is ready.
func (t *Term) Serve(c Clients) {
	t.FS.Recovered()
	t.clients.Store(&c)
	t.onServe()
}

// Abandon ends Lost, so that the broker can be closed without saving anything.
func (t *Term) Abandon() { t.lose() }

// VerifyLocal returns an error if the file exists and this node's copy of it is not intact.
func (t *Term) VerifyLocal(name string) error {
	if name == "" {
		return nil
	}
	if err := t.FS.Verify(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// acceptor returns nil unless this node is the serving leader.
func (n *Node) acceptor() *Clients {
	if t := n.term.Load(); t != nil && t.Retired.Err() == nil {
		return t.clients.Load()
	}
	return nil
}

// maybeLead starts a broker if this node has become the leader. It runs on the Raft goroutine.
func (n *Node) maybeLead(c *core) {
	n.reviewPlacement(c)
	if n.term.Load() != nil || !n.mayOpenBroker(c) || c.applied.Membership.Converting || n.delayBroker(c) {
		return
	}
	if time.Now().Before(n.nextLead) {
		return
	}
	if n.drained.Load() && !n.ending && n.passOn(c) {
		return
	}
	l := c.acquire()
	if l == nil {
		return
	}
	t := &Term{Lost: l.ctx, number: l.term, lose: l.cancel, ended: make(chan struct{})}
	t.Retired, t.retire = context.WithCancel(l.ctx)
	t.FS = n.newFS(l)
	t.onServe = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.announceChange()
	}
	// After a longer gap, another leader may have changed what the state describes.
	if q := n.handoverState.Swap(nil); q != nil && l.term <= q.Term+1 {
		t.PreviousState = q.State
	}
	n.yielded.Store(false)
	n.term.Store(t)
	if n.ending {
		t.makeFinal()
	} else if n.stopping.Load() { // Resign may not have seen t
		t.retire()
	}
	n.running.Go(func() {
		defer close(t.ended)
		err := n.cfg.Lead(t)
		if err != nil && t.Lost.Err() == nil {
			n.cfg.Log.Error("cannot run the broker on this node; handing over leadership", "error", err)
			n.call(n.ctx, func(*core) { n.brokerRetry.fail(time.Now(), t.number, err) })
		}
		n.sendOutcome(t)
		n.sendHandoverState(t)
		n.call(n.ctx, func(c *core) { n.endTerm(c, t, l) })
	})
}

// sendHandoverState sends t.HandoverState to the successor. This node keeps a copy, in case the transfer fails.
func (n *Node) sendHandoverState(t *Term) {
	if len(t.HandoverState) == 0 {
		return
	}
	q := request{Op: opHandoverState, Term: t.number, State: t.HandoverState}
	n.handoverState.Store(&q)
	ctx, cancel := context.WithTimeout(t.Lost, dialTimeout)
	defer cancel()
	var name string
	n.call(ctx, func(*core) { name = t.successor.Name })
	if name == "" {
		return
	}
	if err := n.ask(ctx, name, q); err != nil {
		n.cfg.Log.Warn("cannot hand over auto-delete queues; clients must declare non-durable ones again", "error", err)
	}
}

// endTerm transfers leadership after the broker has stopped, unless it is lost already or the term
// was final.
func (n *Node) endTerm(c *core, t *Term, l *lease) {
	n.term.Store(nil)
	if c.lease != l {
		n.deposed.Store(true)
		return
	}
	c.revoke()
	if t.outcome != nil {
		return
	}
	if t.successor.ID != 0 {
		c.raw.TransferLeader(t.successor.ID)
	} else {
		c.handOver(n.reachable())
	}
	if t.clients.Load() == nil { // give a repair time before the next attempt
		n.nextLead = time.Now().Add(DefaultElectionTimeout)
	}
}
