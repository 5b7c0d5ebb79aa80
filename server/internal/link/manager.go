// Package link runs shovels and federation links.
//
// A link is an ordinary client of its source and its destination. It reaches its own broker through
// an in-memory connection, so permissions, alarms and confirms apply as they do to any other client.
// All links share one engine: a worker reconnects, and a transfer moves messages. A role adds what
// is particular to a shovel, a federated exchange or a federated queue.
//
// No error or status contains a password.
package link

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/linkdef"
)

// Host is the broker that runs the links.
type Host struct {
	Broker *broker.Broker
	// Dial connects to an endpoint of a shovel or an upstream, with the permissions of its owner.
	// For a local URI, it returns a *LocalConn.
	Dial func(ctx context.Context, uri *linkdef.URI, link broker.Parameter) (net.Conn, error)
	// MaxMessageSize returns the broker's current limit. It must not block.
	MaxMessageSize func() int
	Static         map[string]*linkdef.Shovel // the shovels of the configuration, by name
	TLS            linkdef.TLSDefaults

	ShovelLog, FederationLog *slog.Logger
}

// definition is everything from which a worker starts. Implementations are comparable, and a worker
// is replaced when its definition changes.
type definition interface {
	start(h *Host) *worker
}

// Manager keeps one worker for each link of its host. It is safe for concurrent use. The zero value
// has no host and runs nothing.
type Manager struct {
	mu     sync.Mutex // held while workers start and stop
	host   *Host
	passes map[definition]bool // they end with the host

	state    atomic.Pointer[managerState] // read without mu, so a scrape never waits for a stop
	notified atomic.Bool
}

// managerState is immutable.
type managerState struct {
	workers map[definition]*worker
	missing []linkdef.MissingUpstream
}

// Start runs the links of host, until Stop.
func (m *Manager) Start(host *Host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.host = host
	m.passes = map[definition]bool{}
	m.reconcile(nil)
}

// Stop returns when all links have disconnected. Their queues on other brokers remain.
func (m *Manager) Stop() { m.Start(nil) }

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

// restart replaces the worker whose definition matches, and reports whether there is one.
func (m *Manager) restart(matches func(definition) bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconcile(nil)
	for d := range m.current().workers {
		if matches(d) {
			m.reconcile(d)
			return true
		}
	}
	return false
}

func (m *Manager) current() *managerState {
	s := m.state.Load()
	if s == nil {
		return new(managerState)
	}
	return s
}

func (m *Manager) reconcile(restart definition) {
	old := m.current().workers
	next := &managerState{workers: map[definition]*worker{}}
	var plan federationPlan
	if m.host != nil {
		parameters := m.host.Broker.Parameters()
		for _, d := range shovelDefinitions(m.host, parameters) {
			next.workers[d] = nil
		}
		for d := range m.passes {
			next.workers[d] = nil
		}
		plan = planFederation(m.host, parameters)
		for _, d := range plan.links {
			next.workers[d] = nil
		}
		next.missing = plan.missing
	}
	for d, w := range old {
		r, ok := d.(retirement)
		if !ok || m.host == nil || w.ended() {
			continue
		}
		cause := plan.stopCause(r.link)
		if cause != nil { // otherwise a link uses the queue again
			r.moved = cause == errMoved
			next.workers[r] = nil
		}
	}
	stopping := map[*worker]error{}
	for d, w := range old {
		_, wanted := next.workers[d]
		if wanted && d != restart {
			next.workers[d] = w
			continue
		}
		var cause error
		if f, ok := d.(federationDefinition); ok && m.host != nil {
			cause = plan.stopCause(f)
		}
		w.cancel(cause)
		stopping[w] = cause
	}
	for w, cause := range stopping {
		<-w.done
		f, ok := w.role.(*federatedExchange)
		if !ok {
			continue
		}
		if r := f.retire(m, cause); r != nil {
			next.workers[r] = nil
		}
	}
	for d, w := range next.workers {
		if w == nil {
			next.workers[d] = d.start(m.host)
		}
	}
	m.state.Store(next)
}

// CertificateFiles lists the client certificates of all links, each once.
func (m *Manager) CertificateFiles() (files []linkdef.CertificateFile) {
	seen := map[linkdef.CertificateFile]bool{}
	for _, w := range m.current().workers {
		for _, u := range w.uris {
			f := linkdef.CertificateFile{
				Component: w.parameter.Component, VHost: w.parameter.VHost, Name: w.parameter.Name, File: u.CertFile(),
			}
			if f.File != "" && !seen[f] {
				seen[f] = true
				files = append(files, f)
			}
		}
	}
	return files
}
