package server

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/cluster/replica"
)

// definitions finds this node's copy of the replicated definitions.
func (m *member) definitions() (replica.File, bool) {
	if store := m.Store(); store != nil {
		return store.Lookup("definitions.json")
	}
	return replica.File{}, false
}

// standbyDefinitions is what this node has read of the replicated definitions.
type standbyDefinitions struct {
	replicated atomic.Bool // the default user has been replaced
	leading    atomic.Bool // not guarded by mu, because the end of a term must not wait for a poll

	mu      sync.Mutex       // guards the rest
	file    uint64           // the ID of the last definitions file that was read
	decoded *datadir.Decoded // of that file, for the next promotion; nil while leading
	dropped bool             // that file was decoded, but not kept
}

// provisional implements mgmt.Options.Provisional.
func (m *member) provisional() bool {
	if !m.loaded.replicated.Load() {
		m.syncStandby() // a node that has just joined must not refuse requests until the next poll
	}
	return !m.loaded.replicated.Load()
}

// syncStandby copies users and global parameters to the standby broker if they have changed. A
// follower also keeps the other definitions.
func (m *member) syncStandby() {
	m.loaded.mu.Lock()
	defer m.loaded.mu.Unlock()
	f, ok := m.definitions()
	keep := !m.loaded.leading.Load() && !m.stopping.Load()
	again := keep && m.loaded.dropped // on a former leader
	if !ok || f.ID == m.loaded.file && !again || f.Amendments > 0 || m.Store().Damage(f) != nil {
		return
	}
	document := bytes.NewBuffer(make([]byte, 0, f.Size))
	if m.Store().Send(f, 0, document) != nil { // the node logs and repairs damage
		return
	}
	m.loaded.file, m.loaded.decoded, m.loaded.dropped = f.ID, nil, !keep
	decoded, err := datadir.Decode(document.Bytes())
	if err != nil {
		m.s.log.Error("cannot load the replicated users; this node keeps the previous ones", "error", err)
		return
	}
	if keep {
		m.loaded.decoded = decoded
	}
	snapshot := &decoded.Snapshot
	b, current := m.standby.broker, map[string]bool{}
	for _, u := range snapshot.Users.Users {
		_, err := b.Users().PutUser(u)
		current[u.Name] = err == nil
	}
	for _, u := range b.Users().Users() {
		if !current[u.Name] {
			b.Users().DeleteUser(u.Name)
		}
	}
	for name, value := range snapshot.Globals {
		b.SetGlobal(name, value)
	}
	m.loaded.replicated.Store(true)
}

// leaveStandby gives up the decoded definitions for a promotion. They can be nil or outdated.
func (m *member) leaveStandby() *datadir.Decoded {
	m.syncStandby() // or the promotion and the next poll would both decode a new file
	m.loaded.mu.Lock()
	defer m.loaded.mu.Unlock()
	decoded := m.loaded.decoded
	m.loaded.decoded, m.loaded.dropped = nil, true
	m.loaded.leading.Store(true)
	return decoded
}
