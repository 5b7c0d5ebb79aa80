package metrics

import "github.com/firemq/firemq/internal/cluster/status"

func (s *Source) writeReplication(e *exposition) {
	const p = "firemq_cluster_"
	c := s.Cluster
	voters, reachable := c.Voters()
	e.one(p+"has_leader", "gauge", "1 if this node knows a leader that accepts clients", bit(c.Serving))
	e.one(p+"is_leader", "gauge", "1 if this node is the leader", bit(c.Leader == c.Self))
	e.one(p+"term", "gauge", "Current Raft term", int64(c.Term))
	e.one(p+"voters", "gauge", "Voting members", int64(voters))
	e.one(p+"reachable_voters", "gauge", "Reachable voting members, including this node", int64(reachable))
	e.one(p+"forwarded_connections", "gauge", "Connections that this node forwards to the leader", c.Forwarded)
	e.one(p+"leader_changes_total", "counter", "Leader changes that this node has seen", int64(c.LeaderChanges))
	e.one(p+"snapshots_installed_total", "counter", "Snapshots that this node has installed", int64(c.SnapshotsInstalled))
	e.one(p+"catch_up_bytes_total", "counter", "Bytes copied from peers for snapshots and repairs", int64(c.CatchUpBytes))
	e.one(p+"repaired_files_total", "counter", "Corrupt files replaced with a peer's copy", int64(c.RepairedFiles))
	perMember := func(name, help string, value func(status.Node) int64) {
		e.family(p+name, "gauge", help)
		for _, n := range c.Nodes {
			e.int(p+name, labels("member", n.Name), value(n))
		}
	}
	perMember("member_reachable", "1 if the member is reachable", func(n status.Node) int64 { return bit(n.Reachable) })
	perMember("member_lag_entries", "Committed log entries that the member lacks", func(n status.Node) int64 { return int64(n.Lag) })
	perMember("member_lag_bytes", "Estimate of the committed bytes that the member lacks", func(n status.Node) int64 { return n.LagBytes })
	perMember("member_behind", "1 if the member does not vote or is catching up", func(n status.Node) int64 { return bit(n.Behind()) })
	perMember("member_critical", "1 if the other complete copies are no majority", func(n status.Node) int64 { return bit(c.Critical(n.Name)) })
	perMember("member_damaged_files", "Corrupt files awaiting repair", func(n status.Node) int64 { return int64(n.Damaged) })
	perMember("member_drained", "1 if the member is drained", func(n status.Node) int64 { return bit(n.Drained) })
	perMember("member_throttling", "1 if the leader throttles publishers for the member", func(n status.Node) int64 { return bit(n.Throttling) })
	perMember("member_recovering", "1 if the member does not vote after damage to its Raft log", func(n status.Node) int64 { return bit(n.Recovering) })
	perMember("member_disk_full", "1 if the member cannot store log entries because its disk is full", func(n status.Node) int64 { return bit(n.DiskFull) })
	perMember("member_blocks_publishers", "1 if publishers are blocked because the member is low on disk space",
		func(n status.Node) int64 { return bit(n.BlocksPublishers) })
	perMember("member_diverged", "1 if the member's Raft log contradicts the leader's", func(n status.Node) int64 { return bit(n.Diverged) })
	perMember("member_claimed", "1 if the member accepts no clients because another cluster claims it",
		func(n status.Node) int64 { return bit(n.ClaimedBy != "") })
	const offset = p + "member_clock_offset_seconds"
	e.family(offset, "gauge", "Time by which the member's clock is ahead of the majority's")
	for _, n := range c.Nodes {
		e.float(offset, labels("member", n.Name), float64(n.ClockOffsetMillis)/1000)
	}
	const delay = p + "member_commit_delay_seconds"
	e.family(delay, "gauge", "Time that a recent commit waited for the member, or 0 if a majority commits promptly")
	for _, n := range c.Nodes {
		e.float(delay, labels("member", n.Name), float64(n.CommitDelayMillis)/1000)
	}
}

func (s *Source) unreachablePeers() int64 {
	all, reachable := s.Cluster.Names()
	return int64(len(all) - len(reachable))
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
