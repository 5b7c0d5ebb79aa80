package cluster

import (
	"time"

	"go.etcd.io/raft/v3"
)

const (
	// settleTime is how long a node must stay healthy before leadership moves to it automatically.
	settleTime = 5 * time.Second
	// After freeSetbacks, that wait grows from minBackoff to maxBackoff. One setback is free because
	// an ordinary restart causes it.
	freeSetbacks = 1
	minBackoff   = 5 * time.Minute
	maxBackoff   = time.Hour
)

// placement moves leadership without an operator: away from a drained node, and to the preferred
// one. Each move disconnects all clients, so it backs off when moves do not last. The Raft goroutine
// owns it.
type placement struct {
	reviewed time.Time

	candidate      string // the report.Process of the node that should take over
	candidateSince time.Time
	preferredSince time.Time // since when the preferred node leads; zero if it does not

	// Setbacks. Followers count losses too, so the backoff holds whichever of them leads next.
	moves, losses int

	electedTerm uint64 // the last term that this node won while drained
	electedAt   time.Time
}

func (p *placement) backingOff() bool { return max(p.moves, p.losses) > freeSetbacks }

// wait returns how long a candidate must stay healthy.
func (p *placement) wait() time.Duration {
	if !p.backingOff() {
		return settleTime
	}
	doublings := min(max(p.moves, p.losses)-freeSetbacks-1, 8)
	return min(minBackoff<<doublings, maxBackoff)
}

// observe follows the preferred node. withdrawn means that an operator has drained it or moved
// leadership away, which is not a setback.
func (p *placement) observe(now time.Time, leads, withdrawn bool) {
	switch {
	case leads && p.preferredSince.IsZero():
		p.preferredSince = now
	case !leads && !p.preferredSince.IsZero():
		p.preferredSince = time.Time{}
		p.losses++
	}
	if withdrawn || leads && now.Sub(p.preferredSince) >= maxBackoff {
		p.moves, p.losses = 0, 0
	}
}

// due reports whether the process has been the candidate for long enough, and then counts a move.
func (p *placement) due(now time.Time, process string) bool {
	if process != p.candidate {
		p.candidate, p.candidateSince = process, now
	}
	if process == "" || now.Sub(p.candidateSince) < p.wait() {
		return false
	}
	p.candidate = ""
	p.moves++
	return true
}

// preferred returns the preferred leader, and whether it is another node that is ready to lead.
// That node must prefer itself. It then never moves leadership on, so settings that differ between
// nodes cannot form a cycle.
func (n *Node) preferred(c *core, reports map[string]report) (x member, ready bool) {
	x, _ = c.applied.Membership.byName(n.cfg.PreferredLeader)
	r := reports[x.Name]
	return x, x.ID != c.id && r.Preferred && !r.DiskSlow && c.unfit(x, r) == nil
}

// reviewPlacement starts an automatic handover if one is due. It runs on the Raft goroutine.
func (n *Node) reviewPlacement(c *core) {
	drained := n.drained.Load()
	if n.cfg.PreferredLeader == "" && !drained {
		n.placement = placement{}
		return
	}
	now := time.Now()
	if now.Sub(n.reviewed) < reportInterval {
		return
	}
	n.reviewed = now
	reports := n.reachable()
	if r, up := reports[n.cfg.PreferredLeader]; !drained {
		n.observe(now, up && r.ID == c.raw.BasicStatus().Lead, up && (r.Drained || !r.Preferred))
	}
	t := n.term.Load()
	next, ready := n.preferred(c, reports)
	if !ready && drained {
		next, ready = c.firstFit(reports)
	}
	process := ""
	if ready && t != nil && t.Retired.Err() == nil {
		process = reports[next.Name].Process
	}
	if n.due(now, process) {
		n.startHandover(t, next)
	}
}

// startHandover runs stepDown in the background, because that waits for the Raft goroutine.
func (n *Node) startHandover(t *Term, next member) {
	n.running.Go(func() {
		if err := n.stepDown(n.ctx, t.number, next.Name); err != nil {
			n.cfg.Log.Warn("automatic leadership transfer postponed", "error", err)
		}
	})
}

// firstFit is like best, but its choice does not change with every entry.
func (c *core) firstFit(reports map[string]report) (member, bool) {
	return c.applied.Membership.find(func(x member) bool { return x.ID != c.id && c.unfit(x, reports[x.Name]) == nil })
}

// passOn gives away an election that this drained node has won, before any client connects. It
// returns false if the node has to lead because no other can.
func (n *Node) passOn(c *core) bool {
	s := c.raw.BasicStatus()
	if s.RaftState != raft.StateLeader {
		return false
	}
	if s.GetTerm() != n.electedTerm {
		n.electedTerm, n.electedAt = s.GetTerm(), time.Now()
	}
	if time.Since(n.electedAt) > 2*n.cfg.ElectionTimeout {
		return false
	}
	if s.LeadTransferee != raft.None {
		return true
	}
	reports := n.reachable()
	if x, err := n.chooseSuccessor(c, reports, ""); err == nil {
		c.raw.TransferLeader(x.ID)
		return true
	}
	_, catchingUp := c.best(reports, errBehind)
	return catchingUp
}
