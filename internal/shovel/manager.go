package shovel

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/mgmt/api"
)

// Definition is a stored shovel.
type Definition struct {
	VHost, Name string
	Value       string // JSON
	Owner       string // the user whose permissions apply; "": an administrator created it
	Revision    uint64 // distinguishes it from an equal definition that was deleted
}

// Host is the broker that runs the shovels.
type Host interface {
	Definitions() []Definition
	// Finished deletes a definition unless it has been replaced.
	Finished(Definition) error
	Dial(ctx context.Context, uri *URI, owner string) (net.Conn, error)
	ClusterName() string
	Delays() bool // whether the broker honours x-delay on every exchange
}

// Manager keeps one worker for each definition of its host. It is safe for concurrent use. The zero
// value has no host and runs nothing.
type Manager struct {
	mu   sync.Mutex // held while workers start and stop
	host Host
	log  *slog.Logger

	workers  atomic.Pointer[[]*worker] // read without mu, so a scrape never waits for a stop
	notified atomic.Bool
}

// Start runs the shovels of host, until Stop.
func (m *Manager) Start(host Host, log *slog.Logger) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.host, m.log = host, log
	m.reconcile(nil)
}

// Stop returns when all shovels have disconnected.
func (m *Manager) Stop() { m.Start(nil, nil) }

// Notify schedules a Sync. It never blocks.
func (m *Manager) Notify() {
	if !m.notified.Swap(true) {
		go m.Sync()
	}
}

// Sync returns when the workers match the definitions.
func (m *Manager) Sync() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notified.Store(false)
	m.reconcile(nil)
}

// Restart replaces a shovel's worker. It reports whether the shovel exists.
func (m *Manager) Restart(vhost, name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconcile(nil)
	for _, w := range m.current() {
		if w.VHost == vhost && w.Name == name {
			m.reconcile(w)
			return true
		}
	}
	return false
}

// Status lists the shovels by vhost and name.
func (m *Manager) Status() []api.Shovel {
	all := []api.Shovel{}
	for _, w := range m.current() {
		all = append(all, w.snapshot())
	}
	return all
}

func (m *Manager) current() []*worker {
	if workers := m.workers.Load(); workers != nil {
		return *workers
	}
	return nil
}

func (m *Manager) reconcile(restart *worker) {
	missing := map[Definition]bool{}
	if m.host != nil {
		for _, d := range m.host.Definitions() {
			missing[d] = true
		}
	}
	var kept, stopping []*worker
	for _, w := range m.current() {
		if missing[w.Definition] && w != restart {
			delete(missing, w.Definition)
			kept = append(kept, w)
		} else {
			w.cancel()
			stopping = append(stopping, w)
		}
	}
	for _, w := range stopping {
		<-w.done
	}
	for d := range missing {
		kept = append(kept, startWorker(d, m.host, m.log))
	}
	slices.SortFunc(kept, func(a, b *worker) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	m.workers.Store(&kept)
}
