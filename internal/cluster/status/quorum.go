package status

import (
	"slices"
	"time"
)

// NodePrefix turns a member's name into its name in RabbitMQ's API and tools.
const NodePrefix = "firemq@"

// maxLag is the number of log entries above which a node counts as catching up.
const maxLag = 1000

// Behind reports whether the node is still copying data.
func (n Node) Behind() bool { return !n.Voter() || n.Lag > maxLag }

// Healthy reports whether the node can vote and store new entries now.
func (n Node) Healthy() bool { return n.Reachable && !n.Behind() && !n.Recovering && !n.DiskFull }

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

// Critical reports whether stopping the named voter would leave no up-to-date majority.
func (c Cluster) Critical(name string) bool {
	votes, others := false, 0
	for _, n := range c.Nodes {
		if n.Name == name {
			votes = n.Voter()
		} else if n.Healthy() {
			others++
		}
	}
	all, _ := c.Voters()
	return votes && others <= all/2
}

// Names returns the prefixed names of all members and of the reachable ones.
func (c Cluster) Names() (all, reachable []string) {
	for _, n := range c.Nodes {
		if all = append(all, NodePrefix+n.Name); n.Reachable {
			reachable = append(reachable, NodePrefix+n.Name)
		}
	}
	return all, reachable
}
