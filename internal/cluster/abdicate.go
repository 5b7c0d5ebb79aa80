package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Heartbeats and log entries use different connections, so Raft would keep a leader whose heartbeats
// arrive and whose entries do not, as with a wrong MTU. A slow link is different: its connection moves
// bytes and is never replaced.

// silentTicks is how long a leader that has abdicated lets the others elect one of them.
const silentTicks = 6 * electionTicks

// abdicate ends the leadership. A transfer would need the entries that cannot be sent, so the member
// falls silent instead. It still votes and follows.
func (c *core) abdicate() {
	c.revoke()
	c.silence = silentTicks
}

// silenced reports whether a message would keep or win the leadership after an abdication.
func (c *core) silenced(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgHeartbeat, pb.MsgApp, pb.MsgSnap, pb.MsgPreVote:
		return c.silence > 0
	}
	return false
}

func (c *core) tick() {
	c.silence = max(0, c.silence-1)
	if lead := c.raw.BasicStatus().Lead; lead != raft.None && lead != c.id {
		c.silence = 0
	}
	c.raw.Tick()
}

// commitWatch follows the oldest uncommitted entry of a leader. The Raft goroutine owns it.
type commitWatch struct {
	index    uint64 // 0 while there is none
	since    time.Time
	failures map[string]int // the appendFailures of each link at that time
}

// watchCommits abdicates if a majority could not receive an entry, even on a new connection.
func (n *Node) watchCommits(c *core) {
	s, w := c.raw.Status(), &n.commitWatch
	if s.RaftState != raft.StateLeader || s.GetCommit() == c.lastIndex() || c.silence > 0 {
		*w = commitWatch{}
		return
	}
	failures := n.appendFailures()
	if w.index != s.GetCommit()+1 {
		*w = commitWatch{s.GetCommit() + 1, time.Now(), failures}
	}
	if time.Since(w.since) < 2*n.linkTimeout() {
		return
	}
	voters, able := 0, 0
	for _, x := range c.applied.Membership.Members {
		if !x.Voter {
			continue
		}
		voters++
		count, up := failures[x.Name]
		if s.Progress[x.ID].Match >= w.index || up && count < w.failures[x.Name]+2 {
			able++
		}
	}
	if able <= voters/2 {
		n.cfg.Log.Error("cannot send log entries to a majority, although heartbeats arrive; giving up leadership",
			"causes", n.appendErrors())
		c.abdicate()
	}
}

// appendFailures returns, for each link that is up, how many connections for log entries have failed.
func (n *Node) appendFailures() map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	failures := map[string]int{}
	for name, l := range n.links {
		if l.up != nil {
			failures[name] = l.appendFailures
		}
	}
	return failures
}

// appendErrors describes, for each node, why its link is down or its last connection for log entries failed.
func (n *Node) appendErrors() (causes []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, l := range n.links {
		if err := cmp.Or(l.problem, l.appendError); err != nil {
			causes = append(causes, fmt.Sprintf("%s: %v", name, err))
		}
	}
	slices.Sort(causes)
	return causes
}
