package server

import (
	"math"
	"runtime"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/journal"
)

// File descriptors that connections may not use.
const (
	storageFiles = journal.MaxOpenFiles + broker.MaxStreamFiles + 8 // also the lock, the definitions and the loss record
	runtimeFiles = 8                                                // standard streams, Go's poller and its cgroup files
	processFiles = 16                                               // the loops' shared pollers, probes, certificates, tracing

	filesPerListener = 3 // its socket, a waiting client and its duplicate

	// An event loop has an epoll set, an eventfd, a timer and both ends of its run queue's socket. The
	// number is needed before the loops start, so a test compares it with a measurement.
	filesPerLoop = 5
)

// httpSockets is above the HTTP listener's own limit, which applies when descriptors are plentiful.
const httpSockets = 1024 + 1

// fileDemand describes the users of descriptors other than connections.
type fileDemand struct {
	inherited int // open before the broker started
	listeners int
	optional  int // of the cluster and the bucket
	backends  int // connections to LDAP and HTTP backends
	cores     int
	perLoop   int
}

// fileBudget is the division of the open-file limit. For clients and http, 0 means no limit.
type fileBudget struct{ loops, clients, http int }

// fileDemand needs s.listeners.
func (s *Server) fileDemand() fileDemand {
	d := fileDemand{inherited: s.inheritedFiles, cores: procs.Cores()}
	if runtime.GOOS == "linux" { // other systems serve connections with goroutines
		d.perLoop = filesPerLoop
	}
	addresses := []string{s.opt.HTTP, s.opt.HTTPS, s.opt.Metrics, s.opt.TLS.Metrics}
	for _, p := range s.listeners {
		addresses = append(addresses, p.value)
	}
	for _, value := range addresses {
		if _, on := address(value); on {
			d.listeners++
		}
	}
	if s.opt.AdminSocket {
		d.listeners++
	}
	if s.member != nil {
		d.optional += cluster.MaxOpenFiles // forwarded clients share one connection
	}
	if s.bucket != nil {
		d.optional += points.MaxOpenFiles + offload.MaxRequests
	}
	for _, b := range s.backends {
		d.backends += b.Connections()
	}
	return d
}

// divideFiles reserves descriptors for storage, the process, the listeners and the event loops. It
// gives HTTP an eighth of the rest, and leaves the others to clients and the optional parts. A limit
// of 0 means none.
//
// The loops get at most a quarter of the unreserved descriptors. One loop for each of very many
// cores would leave none for the connections that the loops are meant to serve.
func divideFiles(limit uint64, d fileDemand) fileBudget {
	b := fileBudget{loops: d.cores}
	if limit == 0 {
		return b
	}
	reserved := storageFiles + max(d.inherited, runtimeFiles) + processFiles + d.listeners*filesPerListener
	left := int(min(limit, math.MaxInt32)) - reserved
	// The backends' setting can exceed the whole limit, and must not lock out all clients.
	left -= min(d.backends, max(left/8, 0))
	if d.perLoop > 0 {
		b.loops = min(d.cores, max((left-d.optional)/4/d.perLoop, 1))
	}
	left -= b.loops * d.perLoop
	b.http = min(max(left/8, 1), httpSockets)
	b.clients = max(left-b.http-d.optional, 1)
	return b
}
