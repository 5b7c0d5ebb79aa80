package server

import (
	"math"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/journal"
)

// File descriptors that connections may not use.
const (
	storageFiles  = journal.MaxOpenFiles + broker.MaxStreamFiles + 8 // also the lock, the definitions and the loss record
	processFiles  = 24                                               // standard streams, pollers, probes, certificates, tracing
	listenerFiles = 5 * 3                                            // each has its socket, a waiting client and its duplicate
	filesPerLoop  = 4
)

// httpSockets is above the HTTP listener's own limit, which applies when descriptors are plentiful.
const httpSockets = 1024 + 1

// socketBudget is the number of sockets that the open-file limit leaves. 0 means no limit.
type socketBudget struct{ clients, http int }

// divideFiles reserves descriptors for storage and the process, gives HTTP an eighth of the rest,
// and leaves the others to clients. A limit of 0 means none.
func divideFiles(limit uint64, loops int) socketBudget {
	if limit == 0 {
		return socketBudget{}
	}
	left := int(min(limit, math.MaxInt32)) - storageFiles - processFiles - listenerFiles - loops*filesPerLoop
	http := min(max(left/8, 1), httpSockets)
	return socketBudget{clients: max(left-http, 1), http: http}
}

// reserve takes descriptors for an optional part of the broker from those of the clients.
func (b socketBudget) reserve(files int) socketBudget {
	if b.clients > 0 {
		b.clients = max(b.clients-files, 1)
	}
	return b
}
