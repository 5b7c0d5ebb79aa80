package mgmt

import (
	"fmt"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

const (
	// manyWaiting is more than the few clients that a listen queue holds for a moment.
	manyWaiting = 32
	// recentAbort is how long an aborted or refused connection stays in the health report.
	recentAbort = 5 * time.Minute
)

// gates returns the admission figures of this node.
func (s *Server) gates() (list []metrics.Gate) {
	if s.opt.Admission != nil {
		list = append(list, metrics.Gate{Name: "messaging", Stats: s.opt.Admission()})
	}
	if s.http != nil {
		list = append(list, metrics.Gate{Name: "http", Stats: s.http.Admission()})
	}
	return list
}

// admission reports new connections that wait, or that were recently aborted or refused.
func (d *doctor) admission() {
	for _, g := range d.s.gates() {
		d.gate(g.Name, g.Stats)
	}
}

func (d *doctor) gate(name string, s admission.Stats) {
	if s.Waiting >= manyWaiting {
		d.node(api.Warning, "connections-waiting", "New connections wait to be accepted.",
			fmt.Sprintf("%d %s connections are waiting, and %d are logging in.", s.Waiting, name, s.Pending),
			"This is normal after a restart or failover. If it persists, check the CPU, the authentication backends and the open-file limit.")
	}
	if d.now.Sub(s.LastAbort) < recentAbort {
		d.node(api.Note, "connections-aborted", "Clients were disconnected because they were too slow to log in.",
			fmt.Sprintf("Of the %s connections since the start, %d timed out and %d were evicted to make room.", name, s.TimedOut, s.Evicted),
			"Look for port scanners, stalled clients and packet loss. This finding clears 5 minutes after the last abort.")
	}
	if d.now.Sub(s.LastRefusal) < recentAbort {
		d.node(api.Note, "connections-refused", "Clients were refused before their login.",
			fmt.Sprintf("Of the %s connections since the start, the node refused %d.", name, s.Refused),
			"Search the broker log for \"connection refused\", which names the cause. This finding clears 5 minutes after the last refusal.")
	}
}
