package cluster

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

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

	lose, retire context.CancelFunc
	accept       atomic.Pointer[func(*forwarded.Conn)]
	ended        chan struct{} // closed when Config.Lead has returned
}

// Serve announces that the broker is ready. accept takes over the clients of other nodes.
func (t *Term) Serve(accept func(*forwarded.Conn)) {
	t.FS.Recovered()
	t.accept.Store(&accept)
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
func (n *Node) acceptor() func(*forwarded.Conn) {
	if t := n.term.Load(); t != nil && t.Retired.Err() == nil && t.accept.Load() != nil {
		return *t.accept.Load()
	}
	return nil
}

// maybeLead starts a broker if this node has become the leader. It runs on the Raft goroutine.
func (n *Node) maybeLead(c *core) {
	if n.term.Load() != nil || n.stopping.Load() || c.applied.Membership.Converting || time.Now().Before(n.nextLead) {
		return
	}
	l := c.acquire()
	if l == nil {
		return
	}
	t := &Term{Lost: l.ctx, lose: l.cancel, ended: make(chan struct{})}
	t.Retired, t.retire = context.WithCancel(l.ctx)
	t.FS = n.newFS(l)
	if n.term.Store(t); n.stopping.Load() { // Close may not have seen t
		t.retire()
	}
	n.running.Go(func() {
		defer close(t.ended)
		if err := n.cfg.Lead(t); err != nil && t.Lost.Err() == nil {
			n.cfg.Log.Error("cannot run the broker on this node; handing over leadership", "error", err)
		}
		n.call(n.ctx, func(c *core) {
			if n.term.Store(nil); c.lease == l {
				c.revoke()
				c.handOver(n.reachable())
				if t.accept.Load() == nil { // give a repair time before the next attempt
					n.nextLead = time.Now().Add(DefaultElectionTimeout)
				}
			}
		})
	})
}
