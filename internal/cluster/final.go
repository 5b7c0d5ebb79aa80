package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Some work must follow a cluster's last confirm but still needs a majority, such as the last restore
// point. A node whose stop ends the majority therefore keeps voting, and reports that it awaits a
// final term. The leader retires its broker, or opens one if it has none, lets Config.Lead do the work,
// and sends the outcome to all nodes. It then runs no broker until a majority stays again.
//
// Each node announces its stop before it probes the others. Of the nodes that stop together, those
// that leave at once have thus seen a majority that will wait.

const finalPoll = 100 * time.Millisecond

var (
	errNoMajority   = errors.New("the cluster has no majority")
	errFinalTimeout = errors.New("the leader did not finish in time")
)

// finalTerms is the part of a Node that ends the cluster's service.
type finalTerms struct {
	awaitsFinal atomic.Bool
	outcome     atomic.Pointer[request] // the last opFinalOutcome
	ending      bool                    // no broker may serve; owned by the Raft goroutine
}

// finalWork is the request for the work of a final term.
type finalWork struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// IfFinal calls work if the cluster stops with this term. Config.Lead calls it after the last confirm.
// The context of work ends when no node waits for it any longer.
func (t *Term) IfFinal(work func(context.Context) error) {
	f := t.final.Load()
	if f == nil {
		return
	}
	t.outcome = &request{Op: opFinalOutcome, Term: t.number}
	err := work(f.ctx)
	if err != nil && f.ctx.Err() != nil {
		err = errFinalTimeout
	}
	if err != nil {
		t.outcome.Failure = err.Error()
	}
}

// makeFinal runs on the Raft goroutine.
func (t *Term) makeFinal() {
	if t.final.Load() == nil {
		ctx, cancel := context.WithCancel(t.Lost)
		t.final.Store(&finalWork{ctx, cancel})
	}
	t.retire()
}

// AwaitFinalTerm announces that this node stops. It returns false if the cluster does not need the
// node. Otherwise it returns the outcome of Term.IfFinal, or why there is none. Resign must follow.
func (n *Node) AwaitFinalTerm(ctx context.Context) (final bool, err error) {
	n.stopping.Store(true)
	defer n.awaitsFinal.Store(false)
	for {
		m := n.currentView().membership
		own, _ := m.byID(n.report().ID)
		// A probe that ctx cuts short would take running nodes for stopped ones. It has its own timeout.
		if !own.Voter || m.hasMajority(n.probe(n.ctx), report.stays) {
			return false, nil
		}
		n.awaitsFinal.Store(true)
		// The others leave after the outcome has been sent, so this check comes first.
		possible := m.hasMajority(n.reachable(), func(report) bool { return true })
		var outcome *request
		n.call(ctx, func(c *core) { outcome = n.currentOutcome(c) })
		switch {
		case outcome != nil && outcome.Failure != "":
			return true, errors.New(outcome.Failure)
		case outcome != nil:
			return true, nil
		case !possible:
			return true, errNoMajority
		case !sleep(ctx, finalPoll):
			return true, errFinalTimeout
		}
	}
}

func (r report) stays() bool { return !r.Stopping && !r.Stalled }

// hasMajority reports whether most voters have a report that counts.
func (m membership) hasMajority(reports map[string]report, counts func(report) bool) bool {
	margin := 0
	for _, x := range m.Members {
		switch r := reports[x.Name]; {
		case !x.Voter:
		case r.ID == x.ID && counts(r):
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}

// currentOutcome returns nil if a broker may have run since the last final term.
func (n *Node) currentOutcome(c *core) *request {
	q := n.outcome.Load()
	if q == nil || q.Term != c.raw.BasicStatus().GetTerm() || q.Index < c.lastIndex() {
		return nil
	}
	return q
}

// reviewEnding decides whether the cluster is stopping. It runs on the Raft goroutine.
func (n *Node) reviewEnding(c *core, reachable map[string]report) {
	requested := n.currentOutcome(c) != nil
	for _, r := range reachable {
		requested = requested || r.AwaitsFinal
	}
	n.ending = requested && !c.applied.Membership.hasMajority(reachable, report.stays)
	switch t := n.term.Load(); {
	case t == nil:
	case n.ending:
		t.makeFinal()
	case t.final.Load() != nil:
		t.final.Load().cancel()
	}
}

// mayOpenBroker lets a stopping node run only a final term, and only while its shutdown waits for one.
func (n *Node) mayOpenBroker(c *core) bool {
	if !n.ending {
		return !n.stopping.Load()
	}
	return n.currentOutcome(c) == nil && (!n.stopping.Load() || n.awaitsFinal.Load())
}

// sendOutcome also tells the nodes that still run, because they will have no leader to ask.
func (n *Node) sendOutcome(t *Term) {
	if t.outcome == nil {
		return
	}
	n.call(n.ctx, func(c *core) {
		t.outcome.Index = c.lastIndex()
		n.outcome.Store(t.outcome)
		n.ending = true
	})
	ctx, cancel := context.WithTimeout(n.ctx, dialTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for name := range n.reachable() {
		// A node that misses the outcome reports that when it stops. Earlier releases refuse the request.
		requests.Go(func() { _ = n.ask(ctx, name, *t.outcome) })
	}
	requests.Wait()
}
