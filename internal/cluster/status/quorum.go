package status

import (
	"slices"
	"time"
)

// A node counts as catching up above these numbers of log entries and bytes. A healthy follower can
// have half of maxLagBytes in flight.
const (
	maxLag      = 1000
	maxLagBytes = 16 << 20
)

// Behind reports whether the node is still copying data.
func (n Node) Behind() bool {
	return !n.Voter() || n.Lag > maxLag || n.LagBytes > maxLagBytes || n.Copy.TotalBytes > 0
}

// Healthy reports whether the node has a complete copy, and can vote and store new entries.
func (n Node) Healthy() bool { return n.problem() == "" }

// problem completes the sentence "The node ...", or is empty.
func (n Node) problem() string {
	switch {
	case !n.Reachable:
		return "is unreachable"
	case n.Recovering || n.Damaged > 0:
		return "has damaged data"
	case n.DiskFull:
		return "has a full disk"
	case n.Behind():
		return "is catching up"
	case n.Stopping:
		return "is stopping"
	}
	return ""
}

// ClockOffset returns how far the node's clock is ahead, and whether that exceeds MaxClockOffset.
func (n Node) ClockOffset() (offset time.Duration, wrong bool) {
	offset = time.Duration(n.ClockOffsetMillis) * time.Millisecond
	return offset, offset.Abs() > MaxClockOffset
}

// Unlisted returns the members that a node's peer list omits. With empty data directories, the listed
// nodes could found a second cluster while these members are down.
func (c Cluster) Unlisted(n Node) (names []string) {
	for _, member := range c.Nodes {
		if len(n.Peers) > 0 && !slices.Contains(n.Peers, member.Name) {
			names = append(names, member.Name)
		}
	}
	return names
}

// Voters returns the number of voting members, and how many of them are reachable.
func (c Cluster) Voters() (all, reachable int) {
	for _, n := range c.Nodes {
		if n.Voter() {
			if all++; n.Reachable {
				reachable++
			}
		}
	}
	return all, reachable
}
