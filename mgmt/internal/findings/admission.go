package findings

import (
	"fmt"

	"github.com/firemq/firemq/internal/cluster/status"
)

// manyWaiting is more than the few clients that a listen queue holds for a moment.
const manyWaiting = 32

// admission reports this node's new connections. Those of the other nodes are part of cluster.
func (d *doctor) admission() {
	for _, g := range d.Gates {
		d.reportAdmission(g.Name, status.AdmissionOf(g.Stats, d.now), d.node)
	}
}

// sockets reports that this node's clients wait because of the open-file limit.
func (d *doctor) sockets() {
	d.reportAdmission("messaging", status.Admission{Sockets: d.Machine.Sockets, MaxSockets: d.Machine.SocketsMax}, d.node)
}

func (d *doctor) connectionLimit() {
	if d.MaxConnections <= 0 || int64(d.Connections) < warningLevel(int64(d.MaxConnections)) {
		return
	}
	var fix advice
	fix.say(`Run "%s" to find connection leaks, or raise limits.connections.`, listConnections)
	owner := d.blameConnections(&fix)
	open := count(d.Connections, "connection", "connections")
	if d.Connections >= d.MaxConnections {
		d.node("connections-at-limit", "No more clients can connect.",
			fmt.Sprintf("There are %s, the maximum that limits.connections allows.", open)+owner, fix.format, fix.args...)
	} else {
		d.node("connections-near-limit", "The broker is close to its connection limit.",
			fmt.Sprintf("There are %s, and limits.connections allows %d.", open, d.MaxConnections)+owner, fix.format, fix.args...)
	}
}

// reportAdmission reports new connections that wait, or that were recently aborted or refused.
func (d *doctor) reportAdmission(kind string, a status.Admission, found reporter) {
	if a.MaxSockets > 0 && int64(a.Sockets) >= warningLevel(int64(a.MaxSockets)) {
		var fix advice
		fix.say("Raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the broker, or close unused connections.")
		cause := fmt.Sprintf("The open-file limit allows %s.", count(a.MaxSockets, "connection", "connections")) + d.blameConnections(&fix)
		if a.Sockets >= a.MaxSockets {
			found("open-files-at-limit", "New clients wait until a connection closes.", cause, fix.format, fix.args...)
		} else {
			found("open-files-near-limit", fmt.Sprintf("The node has %d connections, close to its open-file limit.", a.Sockets), cause, fix.format, fix.args...)
		}
	}
	if a.Waiting >= manyWaiting {
		found("connections-waiting", "New connections wait to be accepted.",
			fmt.Sprintf("%d %s connections are waiting, and %d are logging in.", a.Waiting, kind, a.Pending),
			"This is normal after a restart or failover. If it persists, check the CPU, the authentication backends and the open-file limit.")
	}
	if a.RecentAbort {
		found("connections-aborted", "Clients were disconnected because they were too slow to log in.",
			fmt.Sprintf("Of the %s connections since the start, %d timed out and %d were evicted to make room.", kind, a.TimedOut, a.Evicted),
			"Look for port scanners, stalled clients and packet loss. The node logs each address with \"connection aborted\". "+
				"This finding clears 5 minutes after the last abort.")
	}
	if a.RecentRefusal {
		found("connections-refused", "Clients were refused before their login.",
			fmt.Sprintf("Of the %s connections since the start, the node refused %d.", kind, a.Refused),
			"Search the broker log for \"connection refused\", which names the cause. This finding clears 5 minutes after the last refusal.")
	}
}
