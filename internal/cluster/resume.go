package cluster

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/forwarded"
)

const (
	// resumeVersion is the cluster version from which every leader knows forwarded.Resumption.
	resumeVersion = 7
	// resumeAttempt is longer than a busy leader delays a client, and shorter than clients' timeouts.
	resumeAttempt = 3 * time.Second
)

var errNotResumed = errors.New("the leader has closed the connection")

// Resume is Forward for a client that should outlast a leader change. after is the term of its previous
// tunnel, or 0. Resume waits for as long as a majority is electing a leader or that leader is starting,
// and calls waiting every few seconds meanwhile, with the data format that the cluster allows.
func (n *Node) Resume(ctx context.Context, after uint64, origin func() forwarded.Origin, waiting func(format int)) (_ net.Conn, term uint64, _ error) {
	supported := n.currentView().membership.Version >= resumeVersion
	for deadline := time.Now().Add(n.clientWait()); ; {
		if after > 0 && (!supported || n.drained.Load() || n.stopping.Load() || n.stalled.Load()) {
			return nil, 0, errNotResumed
		}
		attempt, cancel := context.WithTimeout(ctx, min(resumeAttempt, time.Until(deadline)))
		tunnel, err := n.Forward(attempt, origin())
		cancel()
		term = n.currentView().term
		if tunnel != nil && term == after { // the same leader still serves, so it meant to close
			tunnel.Close()
			return nil, 0, errNotResumed
		}
		timedOut := errors.Is(err, ErrNoLeader) || errors.Is(err, errForwarding)
		if !timedOut || ctx.Err() != nil || n.ctx.Err() != nil {
			return tunnel, term, err
		}
		if supported && n.expectsLeader() {
			deadline = time.Now().Add(n.clientWait())
			waiting(dataformat.OfCluster(n.currentView().membership.Version))
		}
		if !time.Now().Before(deadline) {
			return nil, 0, err
		}
	}
}

// expectsLeader reports whether this node is part of a majority in which no node serves yet.
func (n *Node) expectsLeader() bool {
	for _, r := range n.reports() {
		if r.Serving {
			return false
		}
	}
	voters, reachable := n.Status().Voters()
	return reachable > voters/2
}
