package findings

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
)

// fewInodes is the cause of a disk alarm for lack of inodes, and freeInodes is the action.
func fewInodes(free *int64) string {
	if free == nil {
		return "The data disk has too few free inodes."
	}
	return "The data disk has only " + count(int(*free), "free inode", "free inodes") + ", and each file needs one."
}

const freeInodes = "Delete files of other programs, delete streams or shorten their retention, and give new streams larger segments."

// slowCommit is the commit delay from which a follower is reported.
const slowCommit = time.Second

// cluster reports the problems of members. It runs on the leader.
func (d *doctor) cluster() {
	if d.Cluster == nil || d.onlyUser != "" { // /api/cluster needs the monitoring tag too
		return
	}
	c := d.Cluster
	if voters, online := c.Voters(); c.Critical(c.Self) {
		d.node("cluster-quorum-critical", "The cluster cannot survive the loss of another node.",
			fmt.Sprintf("%d of %d voters are reachable. Confirms need %d that are up to date.", online, voters, voters/2+1),
			"Restore or add nodes before you stop any. Run \"%s\" for details.", clusterStatus)
	}
	ownBucket := strings.TrimSuffix(d.Bucket.URL, "/")
	for _, n := range c.Nodes {
		found := func(code, summary, cause, action string, args ...any) {
			d.find(api.Finding{
				Code: code, Kind: "node", Name: n.FullName(),
				Summary: summary, Cause: cause, Action: action,
			}, args...)
		}
		if n.Recovering {
			found("cluster-node-recovering", "The node's Raft log was damaged.",
				"It does not vote until it has caught up from the leader. "+n.LogDamage,
				"Check or replace the node's disk, and keep the other nodes running.")
		} else if n.LogDamage != "" {
			found("cluster-node-recovered", "The node has replaced its damaged Raft log.", n.LogDamage,
				"Check or replace the node's disk. This finding ends when the node restarts.")
		}
		if n.DiskFull {
			found("cluster-node-disk-full", "The node's disk is full.",
				"It cannot store log entries and waits for free space.", "Free or add disk space on that node. It then continues without a restart.")
		}
		if n.Diverged {
			found("cluster-node-diverged", "The node's Raft log has diverged from the leader's, so it is no copy of the data.",
				"A node was probably restored from a copy. This node's files may be the only copy of confirmed messages.",
				"Stop the node and move its data directory aside, then start it with an empty one. "+
					"To read the missing messages, run \"%s\" on the old directory.", recoverNode)
		}
		if !n.Reachable && (n.DiskFull || n.Recovering || n.Diverged) {
			continue // the finding above has the cause
		}
		if !n.Reachable {
			found("cluster-node-unreachable", "The leader cannot reach the node at "+n.Address+".", n.Error,
				"Start the node, and check its log and the network. If its data is lost, start it with an empty data directory. "+
					`To drop it for good, run "%s".`, removeNode.of(n.Name))
			continue
		}
		if n.Name != c.Self {
			d.reportAdmission("messaging", n.Admission, found)
		}
		if n.ClaimedBy != "" {
			found("cluster-node-claimed", "The node accepts no clients, because another cluster counts it as a member.",
				"It is claimed by "+n.ClaimedBy+".", "Stop the cluster that is obsolete, and restart this node.")
		}
		if offset, wrong := n.ClockOffset(); wrong {
			direction := "ahead of"
			if offset < 0 {
				direction = "behind"
			}
			found("cluster-node-clock", "The node's clock differs from that of the other nodes.",
				fmt.Sprintf("It is %s %s them. The node uses their time for expiry and retention, and is not chosen for a handover.",
					lasted(offset.Abs()), direction),
				"Synchronize the clocks of all nodes, for example with NTP.")
		}
		if unlisted := c.Unlisted(n); 2*len(unlisted) >= len(c.Nodes) {
			found("cluster-node-peer-list", "The node's peer list names no majority of the cluster.",
				"It omits "+strings.Join(unlisted, ", ")+". If this node is replaced while they are down, it founds a second cluster.",
				"List all members in its --cluster-peers, and restart it.")
		}
		if n.DiskSlow {
			found("cluster-node-disk-slow", "The node's disk is much slower than those of the other nodes.",
				"Publisher confirms wait for it while the node leads, so it hands over leadership if it can.",
				"Check the latency and the throughput limit of the node's disk.")
		}
		if n.DiskUnstable {
			found("cluster-node-disk-unstable", "The node's disk stalls repeatedly, which disconnects its clients.",
				"Unless the node leads, it fails its readiness check until a minute has passed without a stall.",
				"Check the latency and the throughput limit of the node's disk.")
		}
		if n.ForwardingFails {
			found("cluster-node-not-forwarding", "The node cannot forward its clients to the leader.",
				"It fails its readiness check until a connection for clients works again.",
				"Check the network and any firewall between the node and the leader.")
		}
		if n.Throttling {
			found("cluster-node-throttling", "The leader throttles publishers until the node has caught up.",
				"The node copies data more slowly than publishers write it.",
				"Check the node's disk and network, or set cluster.allow_lag to let it fall behind.")
		}
		if delay := time.Duration(n.CommitDelayMillis) * time.Millisecond; delay >= slowCommit {
			found("cluster-node-delays-commits", "The node is slow, and publisher confirms wait for it.",
				fmt.Sprintf("A commit waited %s for it, because the other nodes that have the data are not a majority.", lasted(delay)),
				"Check the node's disk and network, and restore any node that is down.")
		}
		if n.CertificateExpiry != 0 && n.Name != c.Self {
			end := time.Unix(n.CertificateExpiry, 0)
			d.certificate(n.FullName(), time.Unix(n.CertificateStart, 0), end,
				fmt.Sprintf("A certificate of that node is valid until %s. The node's metrics name it.", end.UTC().Format(time.RFC3339)))
		}
		if n.Drained {
			found("cluster-node-drained", "The node is drained.",
				"It stores data and votes, but accepts no clients.", "Run \"%s\" on that node after the maintenance.", revive)
		}
		if n.Behind() {
			found("cluster-node-behind", "The node is catching up.",
				fmt.Sprintf("Its role is %s, and it lacks up to %s in %s.", n.Role, bytesText(uint64(n.LagBytes)), count(int(n.Lag), "log entry", "log entries")),
				"If the lag does not shrink, check the node's disk and network.")
		}
		if n.Damaged > 0 {
			found("cluster-node-damaged", "The node has corrupt files.",
				"It must copy "+count(n.Damaged, "file", "files")+" from another node.", "Check or replace the node's disk.")
		}
		if n.InodeAlarm && n.Name != c.Self {
			found("cluster-disk-alarm", "The node is low on inodes. Publishers are blocked on all nodes.", fewInodes(n.InodesFree), freeInodes)
		} else if n.DiskAlarm && n.Name != c.Self {
			found("cluster-disk-alarm", "The node is low on disk space. Publishers are blocked on all nodes.",
				fmt.Sprintf("%s is free beyond the 128 MiB that a cluster node keeps for itself, and the minimum is %s.", bytesText(uint64(max(n.DiskFree, 0))), bytesText(uint64(n.DiskFreeLimit))),
				addNodeSpace, showUsage)
		}
		if n.BlocksPublishers && !n.DiskAlarm && n.Name != c.Self {
			found("cluster-disk-alarm", "The node is low on disk space. Publishers are blocked on all nodes.",
				"It lacks the space for the data that it has yet to copy.",
				addNodeSpace, showUsage)
		}
		series := policy.SeriesOf(n.Compatibility)
		if own := d.Broker.Compatibility(); n.Version != "" && series != own {
			found("cluster-mixed-compatibility", "The node follows another RabbitMQ release than the leader.",
				fmt.Sprintf("It follows %s, and the leader follows %s. A failover to it changes priorities, delivery limits and consumer timeouts.", series, own),
				"Give all nodes the same --rabbitmq-compatibility.")
		}
		if n.Version != "" && strings.TrimSuffix(n.Bucket, "/") != ownBucket {
			found("cluster-mixed-buckets", "The node and the leader differ in their bucket for continuous backup.",
				fmt.Sprintf("It has %s, and the leader has %s. Only the leader writes restore points.",
					cmp.Or(n.Bucket, "no bucket"), cmp.Or(ownBucket, "no bucket")),
				"Give all nodes the same --bucket.")
		}
		if n.BucketError != "" && n.Name != c.Self {
			found("cluster-node-bucket-failing", "The node cannot access the bucket.",
				fmt.Sprintf("Its last test failed: %s. As the leader, it could not write restore points or read offloaded segments.",
					strings.TrimSuffix(n.BucketError, ".")),
				"Correct that node's bucket settings or network. It tests again every minute, and when SIGHUP reloads its keys.")
		}
		if n.Version != "" && n.Version != d.Version {
			found("cluster-mixed-versions", "The node's version differs from the leader's.",
				fmt.Sprintf("It runs %s, and the leader runs %s.", n.Version, d.Version), "Complete the rolling upgrade.")
		}
	}
}
