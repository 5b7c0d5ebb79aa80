package cluster

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// An election disconnects all clients, and their return is the heaviest load that a node sees. If that
// delays the heartbeats, it causes the next election. Go cannot give the Raft goroutine priority, so
// the election timeout grows instead: on all nodes, as soon as one finds itself short of CPU time.

const (
	// maxElectionTimeout bounds the growth. A longer configured timeout never changes.
	maxElectionTimeout = 4 * time.Second
	// lagFactor covers the goroutines that a heartbeat and its response pass through.
	lagFactor = 6
	// timePerClient covers the disconnection of all clients at once, which no earlier lag announces.
	timePerClient = 100 * time.Microsecond
	// timeoutHalfLife is the time without lag or lost elections after which the timeout halves.
	timeoutHalfLife = 20 * time.Second
)

// timeoutPolicy finds the election timeout that one node needs. The watchdog owns it.
type timeoutPolicy struct {
	configured, needed time.Duration
	since              time.Time // when needed was last justified or halved
}

// update takes how late a timer has fired, the number of clients, and whether the node was deposed
// although it was running.
func (p *timeoutPolicy) update(now time.Time, lag time.Duration, clients int, deposed bool) time.Duration {
	want := max(lagFactor*lag, time.Duration(clients)*timePerClient)
	if deposed {
		want = max(want, 2*p.needed)
	}
	switch {
	case want > p.needed/2 && want > p.configured:
		p.needed, p.since = max(p.needed, min(want, maxElectionTimeout)), now
	case now.Sub(p.since) >= timeoutHalfLife:
		p.needed, p.since = max(p.configured, p.needed/2), now
	}
	return p.needed
}

// timeouts is the part of a Node that adapts the election timeout. Both values are time.Duration.
type timeouts struct {
	neededTimeout atomic.Int64 // by this node
	sharedTimeout atomic.Int64 // the longest that a reachable node needs
	deposed       atomic.Bool  // since the last update

	tickCredit time.Duration // owned by the Raft goroutine
}

func (n *Node) electionTimeout() time.Duration {
	return max(n.cfg.ElectionTimeout, time.Duration(n.neededTimeout.Load()), time.Duration(n.sharedTimeout.Load()))
}

// shareTimeouts adopts the longest timeout that a peer needs.
func (n *Node) shareTimeouts(reports map[string]report) {
	var longest time.Duration
	for _, r := range reports {
		longest = max(longest, min(r.NeededTimeout, maxElectionTimeout))
	}
	n.sharedTimeout.Store(int64(longest))
}

// tick runs at the rate of the configured timeout, and passes fewer ticks to Raft while the timeout is
// longer. A leader whose connection has ended is not just slow, so that failover takes no longer.
func (n *Node) tick(c *core) {
	timeout := n.electionTimeout()
	n.tickCredit += n.cfg.ElectionTimeout
	if n.tickCredit < timeout && !n.leaderIsDown() {
		c.sendHeartbeats()
		return
	}
	n.tickCredit = max(0, min(n.tickCredit-timeout, timeout))
	c.tick()
}

func (n *Node) leaderIsDown() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[n.view.leader]
	return l != nil && l.up == nil
}

// sendHeartbeats keeps a leader's heartbeats at their rate between ticks, for followers whose timeout
// has not grown. They carry no commit index.
func (c *core) sendHeartbeats() {
	s := c.raw.BasicStatus()
	if s.RaftState != raft.StateLeader || s.GetTerm() != c.hard.GetTerm() {
		return
	}
	for _, x := range c.applied.Membership.Members {
		if x.ID != 0 && x.ID != c.id {
			c.transmit(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: &c.id, To: &x.ID, Term: c.hard.Term})
		}
	}
}

// sendHeartbeatsNow runs between two fsyncs of one write. A disk that completes each fsync within
// the election timeout is slow but not hung, and an election would replace a planned handover.
func (c *core) sendHeartbeatsNow() {
	if c.retrying { // a leader with a full disk must stay silent, so that another node takes over
		return
	}
	c.sendHeartbeats()
	if c.startSending != nil {
		c.startSending()
	}
}
