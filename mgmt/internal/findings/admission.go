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
		reportAdmission(g.Name, status.AdmissionOf(g.Stats, d.now), d.node)
	}
}

// sockets reports that this node's clients wait because of the open-file limit.
func (d *doctor) sockets() {
	reportAdmission("messaging", status.Admission{Sockets: d.Machine.Sockets, MaxSockets: d.Machine.SocketsMax}, d.node)
}

// reportAdmission reports new connections that wait, or that were recently aborted or refused.
func reportAdmission(kind string, a status.Admission, found reporter) {
	if a.MaxSockets > 0 && a.Sockets >= a.MaxSockets {
		found("open-files-at-limit", "New clients wait until a connection closes.",
			fmt.Sprintf("The open-file limit allows %s.", count(a.MaxSockets, "connection", "connections")),
			"Raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the broker, or close unused connections.")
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
